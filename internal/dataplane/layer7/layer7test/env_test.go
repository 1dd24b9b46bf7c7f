//go:build e2e || long

package layer7test

import (
	"bufio"
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"maps"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

const tenant lb.TenantID = "blue"

// env is the state of one scenario. It has an HTTP and an HTTPS listener on an address of its own.
type env struct {
	*testing.T
	*dataplane
	plain, secure layer7.Listener
	backends      map[lb.BackendID]*layer7.Backend
	certificates  map[lb.CertificateID]*layer7.Certificate
	// connections counts the open connections of all backends.
	connections atomic.Int64
}

func newEnv(t *testing.T, d *dataplane, number uint32) *env {
	// With SO_REUSEPORT, two runs of the suite on the same address would take each other's connections.
	address := netip.AddrFrom4([4]byte{127, byte(1 + os.Getpid()%250), byte(os.Getpid() / 250), byte(number)})
	listener := func(port uint16, tls bool) layer7.Listener {
		id := lb.FrontendID{Tenant: tenant, LoadBalancer: "ingress", Address: address, Protocol: lb.TCP, Port: port}
		return layer7.Listener{ID: id, Bind: netip.AddrPortFrom(address, port), TLS: tls}
	}
	return &env{
		T: t, dataplane: d, plain: listener(28080, false), secure: listener(28443, true),
		backends: map[lb.BackendID]*layer7.Backend{}, certificates: map[lb.CertificateID]*layer7.Certificate{},
	}
}

// config gives both listeners the same hosts.
func (e *env) config(hosts ...*lb.Host) *layer7.Config {
	plain, secure := e.plain, e.secure
	plain.Hosts = slices.SortedFunc(slices.Values(hosts), func(a, b *lb.Host) int { return cmp.Compare(a.Name, b.Name) })
	secure.Hosts = plain.Hosts
	return &layer7.Config{Listeners: []*layer7.Listener{&plain, &secure}, Backends: maps.Clone(e.backends), Certificates: maps.Clone(e.certificates)}
}

// applyOnce applies c, and fails the test if the data plane does not confirm it.
func (e *env) applyOnce(c *layer7.Config) []lb.Problem {
	e.Helper()
	problems, err := e.Apply(e.Context(), c)
	if err != nil {
		e.Fatal(err)
	}
	return problems
}

// try applies c, and retries only while an external process is starting.
func (e *env) try(c *layer7.Config) (problems []lb.Problem) {
	e.Helper()
	poll.Eventually(e.T, timeout, "the data plane to be available", func(ctx context.Context) error {
		var err error
		problems, err = e.Apply(ctx, c)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(problems, func(p lb.Problem) bool { return p.Reason == "DataplaneUnavailable" }) {
			return fmt.Errorf("%+v", problems)
		}
		return nil
	})
	return problems
}

func (e *env) applyConfig(c *layer7.Config) {
	e.Helper()
	if problems := e.try(c); len(problems) > 0 {
		e.Fatalf("Apply returned %+v", problems)
	}
}

func (e *env) apply(hosts ...*lb.Host) {
	e.Helper()
	e.applyConfig(e.config(hosts...))
}

// host returns a host whose certificate has the common name "for " + name.
func (e *env) host(name string, rules ...*lb.Rule) *lb.Host {
	id := lb.CertificateID{Tenant: tenant, Name: "for " + name}
	if e.certificates[id] == nil {
		e.certificates[id] = e.certificate(id.Name, nil)
	}
	return &lb.Host{Name: name, Tenant: tenant, Certificate: id, Rules: rules}
}

func (e *env) certificate(commonName string, key crypto.Signer) *layer7.Certificate {
	if key == nil {
		key, _ = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: commonName}, NotAfter: time.Now().AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(e.T, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	check(e.T, err)
	c := &layer7.Certificate{
		ChainPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		KeyPEM:   pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}
	parsed, err := tls.X509KeyPair(c.ChainPEM, c.KeyPEM)
	check(e.T, err)
	c.Parsed = &parsed
	return c
}

func backendID(name string) lb.BackendID { return lb.BackendID{Tenant: tenant, Pool: lb.PoolID(name)} }

// backend starts an endpoint and makes it the only one of the named backend.
func (e *env) backend(name string, options lb.Backend) *layer7.Backend {
	server := httptest.NewUnstartedServer(echo(name))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		e.connections.Add(map[http.ConnState]int64{http.StateNew: 1, http.StateClosed: -1, http.StateHijacked: -1}[state])
	}
	if options.TLS {
		server.EnableHTTP2 = options.HTTP2
		server.TLS = &tls.Config{Certificates: []tls.Certificate{*e.certificate("backend "+name, nil).Parsed}}
		server.StartTLS()
	} else {
		server.Config.Protocols = new(http.Protocols)
		server.Config.Protocols.SetHTTP1(true)
		server.Config.Protocols.SetUnencryptedHTTP2(true)
		server.Start()
	}
	e.Cleanup(func() { server.Config.Close() })
	options.ConnectTimeout = timeout
	b := &layer7.Backend{Backend: options, Endpoints: []netip.AddrPort{netip.MustParseAddrPort(server.Listener.Addr().String())}, MaxRequests: 100}
	b.MaxMirrored = b.MaxRequests
	e.backends[backendID(name)] = b
	return b
}

// rule returns a rule for the named backend, which it starts if necessary. The Route has the same name.
func (e *env) rule(pathType lb.PathType, path, backend string, changes ...func(*lb.Rule)) *lb.Rule {
	if e.backends[backendID(backend)] == nil {
		e.backend(backend, lb.Backend{})
	}
	rule := &lb.Rule{Tenant: tenant, Route: backend, Match: lb.Match{PathType: pathType, Path: path}, Backend: backendID(backend)}
	for _, change := range changes {
		change(rule)
	}
	return rule
}

func (e *env) all(backend string, changes ...func(*lb.Rule)) *lb.Rule {
	return e.rule(lb.PathPrefix, "/", backend, changes...)
}

// echo describes the request in response headers, and returns its body. /stream responds at once and
// then copies the body. /hang never responds. After an upgrade, it returns what it receives.
func echo(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		if r.Header.Get("Upgrade") == "websocket" {
			if c, buffered, err := control.Hijack(); err == nil {
				defer c.Close()
				fmt.Fprint(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
				_, _ = io.Copy(c, buffered)
			}
			return
		}
		for key, values := range r.Header {
			w.Header()["Got-"+key] = values
		}
		for key, value := range map[string]string{"Backend": name, "Got-Host": r.Host, "Got-Uri": r.RequestURI, "Got-Proto": r.Proto, "Got-Peer": r.RemoteAddr} {
			w.Header().Set(key, value)
		}
		switch r.URL.Path {
		case "/hang":
			<-r.Context().Done()
		case "/stream":
			_ = control.EnableFullDuplex()
			w.Header().Set("Trailer", "Grpc-Status")
			for buffer := make([]byte, 1024); control.Flush() == nil; {
				n, err := r.Body.Read(buffer)
				_, _ = w.Write(buffer[:n])
				if err != nil {
					break
				}
			}
			w.Header().Set("Grpc-Status", "0")
		case "/ticks":
			for ticks := time.Tick(20 * time.Millisecond); r.Context().Err() == nil; <-ticks {
				fmt.Fprint(w, ".")
				_ = control.Flush()
			}
		default:
			body, _ := io.ReadAll(r.Body)
			_, _ = w.Write(body)
		}
	}
}

// client connects to the listener for the URL's scheme, from the address 127.0.0.1.
func (e *env) client(http2 bool) *http.Transport {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!http2)
	protocols.SetHTTP2(http2)
	t := &http.Transport{
		Protocols:       protocols,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			to := e.plain.Bind
			if strings.HasSuffix(address, ":443") {
				to = e.secure.Bind
			}
			return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}).DialContext(ctx, "tcp", to.String())
		},
	}
	e.Cleanup(t.CloseIdleConnections)
	return t
}

// request takes headers as pairs of a name and a value. It sends the URL's path unchanged.
func (e *env) request(method, url string, body io.Reader, headers ...string) *http.Request {
	ctx, cancel := context.WithTimeout(e.Context(), timeout)
	e.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		panic(err)
	}
	for pair := range slices.Chunk(headers, 2) {
		if pair[0] == "Host" {
			r.Host = pair[1]
		} else {
			r.Header.Add(pair[0], pair[1])
		}
	}
	return r
}

type result struct {
	*http.Response
	body string
	err  error
}

// String returns the name of the backend, or else the status, or "error".
func (r result) String() string {
	switch {
	case r.err != nil:
		return "error"
	case r.StatusCode == http.StatusOK:
		return r.Header.Get("Backend")
	}
	return fmt.Sprint(r.StatusCode)
}

func (r result) commonName() string { return r.TLS.PeerCertificates[0].Subject.CommonName }

func send(client *http.Transport, request *http.Request) result {
	response, err := client.RoundTrip(request)
	if err != nil {
		return result{err: err}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return result{response, string(body), err}
}

// do sends a request on a new connection.
func (e *env) do(request *http.Request) result {
	client := e.client(false)
	defer client.CloseIdleConnections()
	return send(client, request)
}

func (e *env) get(url string, headers ...string) result {
	return e.do(e.request(http.MethodGet, url, nil, headers...))
}

// expect sends a GET request, and ends the scenario unless the result's String is want.
func (e *env) expect(want, url string, headers ...string) result {
	e.Helper()
	r := e.get(url, headers...)
	if r.String() != want {
		e.Fatalf("GET %s %q: got %v (%v), want %s", url, headers, r, r.err, want)
	}
	return r
}

func (e *env) equal(what string, got, want any) {
	e.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		e.Errorf("%s: got %.200s, want %.200s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// webSocket opens a WebSocket, and returns a function that checks that it still works.
func (e *env) webSocket(url string) (ping func()) {
	e.Helper()
	response, err := e.client(false).RoundTrip(e.request(http.MethodGet, url, nil, "Connection", "Upgrade", "Upgrade", "websocket"))
	check(e.T, err)
	e.Cleanup(func() { response.Body.Close() })
	if response.StatusCode != http.StatusSwitchingProtocols {
		e.Fatalf("WebSocket %s: got status %d", url, response.StatusCode)
	}
	lines := bufio.NewReader(response.Body)
	return func() {
		e.Helper()
		defer time.AfterFunc(timeout, func() { response.Body.Close() }).Stop()
		message := strings.Repeat("ping", 500) + "\n"
		fmt.Fprint(response.Body.(io.Writer), message)
		if line, err := lines.ReadString('\n'); line != message {
			e.Fatalf("WebSocket %s: got %.20q, %v", url, line, err)
		}
	}
}

// stream starts a response that never ends.
func (e *env) stream(url string) io.ReadCloser {
	e.Helper()
	response, err := e.client(false).RoundTrip(e.request(http.MethodGet, url+"/ticks", nil))
	check(e.T, err)
	e.Cleanup(func() { response.Body.Close() })
	e.equal("status of "+url, response.StatusCode, http.StatusOK)
	return response.Body
}

func (e *env) eventually(description string, condition func() bool) {
	e.Helper()
	poll.Every(e.T, 50*time.Millisecond, timeout, description, func(context.Context) error {
		if !condition() {
			return fmt.Errorf("not yet")
		}
		return nil
	})
}
