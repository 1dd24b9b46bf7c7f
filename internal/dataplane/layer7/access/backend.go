package access

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	maxAttempts   = 3
	maxTransports = 256
	// maxConnections limits a tenant's sockets. A connection attempt outlasts the request that started it.
	maxConnections = 2 * maxChecks
	// idleTimeout also closes the connections to removed endpoints, and those of forgotten transports.
	idleTimeout = 2 * time.Second
)

// send sends a request to the rule's authenticator, and tries other endpoints if it cannot connect. It connects only
// to the endpoints of the tenant's own backends and follows no redirects, so a tenant cannot make the proxy call
// other addresses.
func (c *check) send(request *http.Request, content []byte) (response *http.Response, err error) {
	auth := c.policy.External
	id := auth.Backend
	if id == (lb.BackendID{}) {
		if id, err = c.route(request); err != nil {
			return nil, err
		}
	}
	backend := c.config.Backends[id]
	if id.Tenant != c.policy.Tenant || backend == nil || len(backend.Endpoints) == 0 {
		return nil, errors.New("the authenticator has no endpoints")
	}

	key := transportKey{Backend: backend.Backend, certificate: backend.ClientCertificate}
	key.HTTP2 = key.HTTP2 || auth.GRPC
	if backend.TLS && auth.Host != "" && auth.Backend == id {
		key.serverName = hostname(request.Host)
	}
	transport := c.tenant.transport(key)

	first := rand.IntN(len(backend.Endpoints))
	for i := range min(maxAttempts, len(backend.Endpoints)) {
		attempt := new(*request) // A Transport does not modify the headers, so the attempts can share them.
		attempt.URL = new(*request.URL)
		attempt.URL.Host = backend.Endpoints[(first+i)%len(backend.Endpoints)].String()
		attempt.URL.Scheme = "http"
		if backend.TLS {
			attempt.URL.Scheme = "https"
		}
		if len(content) > 0 {
			attempt.ContentLength = int64(len(content))
			attempt.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }
			attempt.Body = io.NopCloser(bytes.NewReader(content))
		}

		response, err = transport.RoundTrip(attempt)
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" {
			break
		}
	}
	return response, err
}

// transportKey holds the settings of the backends that can share connections.
type transportKey struct {
	lb.Backend
	certificate *layer7.Certificate
	// serverName applies unless the Backend has its own.
	serverName string
}

// transport returns the tenant's cached connection pool for authenticators with the given settings, or creates one.
func (t *tenant) transport(key transportKey) *http.Transport {
	if known, ok := t.transports.get(key); ok {
		return known
	}

	protocols := new(http.Protocols)
	protocols.SetHTTP1(!key.HTTP2)
	protocols.SetHTTP2(key.HTTP2 && key.TLS)
	protocols.SetUnencryptedHTTP2(key.HTTP2 && !key.TLS)
	timeout := cmp.Or(key.ConnectTimeout, 5*time.Second)
	transport := &http.Transport{
		Protocols:              protocols,
		DialContext:            t.dialer(timeout),
		TLSClientConfig:        clientTLS(key),
		TLSHandshakeTimeout:    timeout,
		DisableCompression:     true,
		MaxResponseHeaderBytes: lb.MaxHeaderBytes,
		MaxIdleConns:           64,
		MaxIdleConnsPerHost:    64,
		IdleConnTimeout:        idleTimeout,
	}
	t.transports.put(key, transport, maxTransports)
	return transport
}

// dialer returns the function that opens a tenant's connections to authenticators. It fails above
// maxConnections, so that one tenant cannot use up the proxy's sockets. Limiting requests is not enough,
// because a connection attempt outlasts the request that started it.
func (t *tenant) dialer(timeout time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		release := sync.OnceFunc(func() { t.connections.Add(-1) })
		if t.connections.Add(1) > maxConnections {
			release()
			return nil, errors.New("the tenant has too many connections to authenticators")
		}

		conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, network, address)
		if err != nil {
			release()
			return nil, err
		}
		return &countedConn{Conn: conn, release: release}, nil
	}
}

type countedConn struct {
	net.Conn
	release func()
}

func (c *countedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// clientTLS returns the TLS settings for connections to an authenticator. It verifies the certificate only if the
// backend asks for that, and then uses verifyChain, because crypto/tls can match only the server name, and not a list
// of names.
func clientTLS(key transportKey) *tls.Config {
	config := &tls.Config{InsecureSkipVerify: true, ServerName: cmp.Or(key.ServerName, key.serverName)}
	verify := key.Verify
	if verify == nil {
		return config
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(verify.CABundle))
	names := verify.SubjectAltNames
	if len(names) == 0 {
		names = []string{verify.ServerName}
	}
	config.ServerName = verify.ServerName
	config.VerifyConnection = func(state tls.ConnectionState) error {
		return verifyChain(state.PeerCertificates, roots, names)
	}
	if key.certificate != nil {
		config.Certificates = []tls.Certificate{*key.certificate.Parsed}
	}
	return config
}

// verifyChain checks that an authenticator's certificate chains to roots, and has one of names as a hostname or URI.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool, names []string) error {
	leaf, intermediates := chain[0], x509.NewCertPool()
	for _, certificate := range chain[1:] {
		intermediates.AddCert(certificate)
	}
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates}); err != nil {
		return err
	}

	hasName := func(name string) bool {
		return leaf.VerifyHostname(name) == nil || slices.ContainsFunc(leaf.URIs, func(u *url.URL) bool { return u.String() == name })
	}
	if !slices.ContainsFunc(names, hasName) {
		return errors.New("the authenticator's certificate has none of the expected names")
	}
	return nil
}
