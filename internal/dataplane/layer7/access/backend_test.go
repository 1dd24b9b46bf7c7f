package access

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// unreachable has a port on which no server can listen.
var unreachable = netip.MustParseAddrPort("127.0.0.1:0")

func TestUnreachableEndpointsAreSkipped(t *testing.T) {
	f := newFixture(t)
	f.serve(lb.Backend{}, answer(200))
	backend := f.config.Backends[authBackend]
	backend.Endpoints = append(backend.Endpoints, unreachable, unreachable)

	for range 20 { // The first endpoint is random.
		f.equal("status", f.ask(lb.ExternalAuth{Backend: authBackend}, newRequest()).Status, 0)
	}
}

func TestFailedConnectionDoesNotCountTowardTheLimit(t *testing.T) {
	f := newFixture(t)
	_, err := f.checker.tenant(blue).dialer(time.Minute)(t.Context(), "tcp", unreachable.String())
	f.equal("failed", err != nil, true)
	f.equal("connections", f.checker.tenant(blue).connections.Load(), 0)
}

func TestReceivedQuestionIsNotRepeated(t *testing.T) {
	reset := func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		_ = conn.(*net.TCPConn).SetLinger(0)
		conn.Close()
	}
	for name, handler := range map[string]http.HandlerFunc{"approval": answer(200), "error": answer(503), "reset": reset} {
		f := newFixture(t)
		var questions atomic.Int32
		f.serve(lb.Backend{}, func(w http.ResponseWriter, r *http.Request) {
			questions.Add(1)
			handler(w, r)
		})
		backend := f.config.Backends[authBackend]
		backend.Endpoints = slices.Repeat(backend.Endpoints, maxAttempts)

		f.ask(lb.ExternalAuth{Backend: authBackend}, newRequest())
		f.equal(name, questions.Load(), 1)
	}
}

func TestEmptyPostUsesTheBackendsProtocolAndHasALength(t *testing.T) {
	for want, options := range map[string]lb.Backend{"HTTP/1.1, 0 bytes": {}, "HTTP/2.0, 0 bytes": {HTTP2: true}} {
		f := newFixture(t)
		f.serve(options, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Seen", fmt.Sprintf("%s, %d bytes", r.Proto, r.ContentLength))
		})
		auth := lb.ExternalAuth{Backend: authBackend, Method: http.MethodPost, ResponseHeaders: []string{"seen"}}
		f.equal("request", f.ask(auth, newRequest()).SetHeaders.Get("Seen"), want)
	}
}

func TestEachKindOfBackendHasOneTransportWithOneProtocol(t *testing.T) {
	f := newFixture(t)
	for options, want := range map[lb.Backend]string{
		{}:                       "{HTTP1}",
		{TLS: true}:              "{HTTP1}",
		{HTTP2: true}:            "{UnencryptedHTTP2}",
		{HTTP2: true, TLS: true}: "{HTTP2}",
	} {
		key := transportKey{Backend: options}
		transport := f.checker.tenant(blue).transport(key)
		f.equal("protocols", transport.Protocols, want)
		f.equal("reused", f.checker.tenant(blue).transport(key) == transport, true)
	}
}

func TestHostsShareUnencryptedConnections(t *testing.T) {
	f := newFixture(t)
	f.serve(lb.Backend{}, answer(200))
	for _, host := range []lb.Template{"a.test", "b.test"} {
		f.equal("status", f.ask(lb.ExternalAuth{Backend: authBackend, Host: host}, newRequest()).Status, 0)
	}
	f.equal("transports", len(f.checker.tenant(blue).transports.entries), 1)
}

func TestServerNameNeedsBothAHostAndABackend(t *testing.T) {
	f := newFixture(t)
	f.serve(lb.Backend{TLS: true, ConnectTimeout: time.Minute}, func(_ http.ResponseWriter, r *http.Request) {
		f.equal("server name", r.TLS.ServerName, "")
	})
	f.publish(lb.Rule{Match: prefixMatch("/"), Backend: authBackend})

	for name, auth := range map[string]lb.ExternalAuth{"no host": {Backend: authBackend}, "behind a rule": {Host: "${host}"}} {
		f.equal(name, f.ask(auth, newRequest()).Status, 0)
	}
}

func TestVerifiedAuthenticatorIsOfferedTheClientCertificate(t *testing.T) {
	key := transportKey{
		Backend:     lb.Backend{TLS: true, Verify: &lb.BackendTLS{ServerName: "sso.test"}},
		certificate: &layer7.Certificate{Parsed: &tls.Certificate{}},
	}
	if got := len(clientTLS(key).Certificates); got != 1 {
		t.Errorf("got %d certificates, want 1", got)
	}
}

func TestAuthenticatorsCertificateNeedsAnExpectedHostnameOrURI(t *testing.T) {
	f := newFixture(t)
	public, private, err := ed25519.GenerateKey(rand.Reader)
	f.must(err)
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour),
		NotAfter:  time.Now().Add(time.Hour),
		DNSNames:  []string{"sso.test"},
		URIs:      []*url.URL{{Scheme: "spiffe", Host: "shop.test", Path: "/sso"}},
	}
	encoded, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	f.must(err)
	certificate, err := x509.ParseCertificate(encoded)
	f.must(err)
	roots := x509.NewCertPool()
	roots.AddCert(certificate)

	for name, want := range map[string]bool{
		"sso.test":               true,
		"spiffe://shop.test/sso": true,
		"shop.test":              false,
		"spiffe://shop.test/web": false,
	} {
		f.equal(name, verifyChain([]*x509.Certificate{certificate}, roots, []string{"other.test", name}) == nil, want)
	}
}
