//go:build e2e

package layer7test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// peer connects from an address, and starts each connection with the preamble.
type peer struct{ address, preamble string }

const (
	trustedAddress   = "127.0.0.2"
	untrustedAddress = "127.0.0.3"
)

// expectFrom is like expect, for a request of p.
func (e *env) expectFrom(p peer, want, url string, headers ...string) result {
	e.Helper()
	client := e.client(false)
	defer client.CloseIdleConnections()
	client.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
		to := e.plain.Bind
		if strings.HasSuffix(address, ":443") {
			to = e.secure.Bind
		}
		dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(p.address)}}
		c, err := dialer.DialContext(ctx, "tcp", to.String())
		if err == nil {
			_, _ = io.WriteString(c, p.preamble) // The request fails too.
		}
		return c, err
	}

	r := send(client, e.request(http.MethodGet, url, nil, headers...))
	if r.String() != want {
		e.Fatalf("GET %s %q from %q: got %v (%v), want %s", url, headers, p, r, r.err, want)
	}
	return r
}

// trust makes both listeners trust trustedAddress and 198.51.100.0/24.
func (e *env) trust(settings lb.TrustedProxies) {
	settings.Ranges = prefixes(trustedAddress+"/32", "198.51.100.0/24")
	e.plain.TrustedProxies = &settings
	e.secure.TrustedProxies = &settings
}

// hostBehindProxy returns the host a.test. Its rules single out the clients in 192.0.2.0/24.
func (e *env) hostBehindProxy() *lb.Host {
	server := httptest.NewServer(http.HandlerFunc(authenticator))
	e.Cleanup(server.Close)
	e.backend("auth", lb.Backend{}).Endpoints = []netip.AddrPort{netip.MustParseAddrPort(server.Listener.Addr().String())}

	office := prefixes("192.0.2.0/24")
	rule := func(path string, change func(*lb.Rule)) *lb.Rule { return e.rule(lb.PathPrefix, path, "a", change) }
	return e.host("a.test",
		e.rule(lb.PathPrefix, "/oauth2", "auth"),
		rule("/allow", func(r *lb.Rule) { r.Sources = office }),
		rule("/deny", func(r *lb.Rule) { r.DeniedSources = office }),
		rule("/secure", func(r *lb.Rule) { r.RedirectToHTTPS = true }),
		rule("/both", func(r *lb.Rule) { r.RedirectToHTTPS, r.Sources = true, office }),
		rule("/limit", func(r *lb.Rule) { r.ClientLimits = &lb.ClientLimits{RequestsPerMinute: 1, BurstMultiplier: 2} }),
		rule("/private", func(r *lb.Rule) {
			r.ExternalAuth = &lb.ExternalAuth{Host: "${host}", Path: "/oauth2/auth", ResponseHeaders: []string{"seen"}}
		}),
		e.all("a", func(r *lb.Rule) {
			r.RequestHeaders.Set = []lb.Header{{Name: "template", Value: "${client} ${scheme}", Template: true}}
		}))
}

// expectClient checks what the backend of hostBehindProxy has learned about a request.
func (e *env) expectClient(r result, address, scheme, port string) {
	e.Helper()
	for name, want := range map[string]string{
		"X-Forwarded-For":   address,
		"X-Real-Ip":         address,
		"X-Forwarded-Proto": scheme,
		"X-Scheme":          scheme,
		"X-Forwarded-Port":  port,
		"X-Forwarded-Host":  "a.test",
		"Template":          address + " " + scheme,
	} {
		e.equal(name, r.Header["Got-"+name], []string{want})
	}
}

func (e *env) expectAuthenticatorSaw(r result, want string) {
	e.Helper()
	if got := r.Header.Get("Got-Seen"); !strings.Contains(got, want) {
		e.Errorf("the authenticator saw %q, want %q", got, want)
	}
}

func testTrustedProxies(e *env) {
	cdn, stranger := peer{address: trustedAddress}, peer{address: untrustedAddress}
	claims := []string{
		"X-Forwarded-For", "203.0.113.1, 192.0.2.7, 198.51.100.1",
		"X-Forwarded-Proto", "https",
		"X-Forwarded-Host", "forged.test",
		"X-Real-IP", "203.0.113.1",
		"Authorization", "200",
	}
	host := e.hostBehindProxy()
	e.apply(host)
	e.expectFrom(cdn, "308", "http://a.test/secure", claims...)

	e.trust(lb.TrustedProxies{})
	e.apply(host)
	e.expectClient(e.expectFrom(cdn, "a", "http://a.test/", claims...), "192.0.2.7", "https", "443")
	e.expectClient(e.expectFrom(cdn, "a", "https://a.test/", claims...), "192.0.2.7", "https", "28443")
	e.expectClient(e.expectFrom(cdn, "a", "http://a.test/", "X-Forwarded-Proto", "ftp"), trustedAddress, "http", "28080")
	e.expectClient(e.expectFrom(stranger, "a", "http://a.test/", claims...), untrustedAddress, "http", "28080")
	e.expectClient(e.expectFrom(stranger, "a", "https://a.test/", claims...), untrustedAddress, "https", "28443")
	e.expectAuthenticatorSaw(e.expectFrom(cdn, "a", "http://a.test/private", claims...), "[https://a.test/private] [GET] [192.0.2.7] [443]")
	e.expectAuthenticatorSaw(e.expectFrom(stranger, "a", "http://a.test/private", claims...), "[127.0.0.3] [28080]")

	for path, want := range map[string]struct{ cdn, stranger string }{
		"/allow":  {"a", "403"},
		"/deny":   {"403", "a"},
		"/secure": {"a", "308"},
	} {
		e.expectFrom(cdn, want.cdn, "http://a.test"+path, claims...)
		e.expectFrom(stranger, want.stranger, "http://a.test"+path, claims...)
	}
	e.expectFrom(cdn, "308", "http://a.test/secure", "X-Forwarded-Proto", "http")
	e.expectFrom(cdn, "403", "http://a.test/both", "X-Forwarded-Proto", "https", "X-Forwarded-For", "203.0.113.1")
	e.expectFrom(stranger, "error", "https://unknown.test/")

	// A client must not get the proxy's address by making the header too long for Envoy.
	e.expectFrom(cdn, "403", "http://a.test/deny", "X-Forwarded-For", strings.Repeat("203.0.113.1,", 20)+"192.0.2.7")
	e.expectFrom(cdn, "a", "http://a.test/allow", "X-Forwarded-For", strings.Repeat("203.0.113.1,", 19)+"192.0.2.7")

	// Some proxies send the client's port too.
	e.expectFrom(cdn, "a", "http://a.test/allow", "X-Forwarded-For", "203.0.113.1, 192.0.2.7:50000")
	e.expectClient(e.expectFrom(cdn, "a", "http://a.test/", "X-Forwarded-For", "[2001:db8::1]:50000"), "2001:db8::1", "http", "28080")
	e.expectFrom(cdn, "403", "http://a.test/deny", "X-Forwarded-For", strings.Repeat("a", 2000)+", 192.0.2.7:50000")

	for i, want := range []string{"a", "a", "503"} {
		e.expectFrom(cdn, want, "http://a.test/limit", claims...)
		e.expectFrom(stranger, want, "http://a.test/limit", "X-Forwarded-For", fmt.Sprint("203.0.113.", i))
	}
	e.expectFrom(cdn, "a", "http://a.test/limit", "X-Forwarded-For", "192.0.2.8")

	e.eventually("the client to be logged", func() bool {
		text, _ := os.ReadFile(e.accessLog)
		return strings.Contains(string(text), `"client":"192.0.2.7`)
	})

	e.plain.Sources = prefixes("192.0.2.0/24")
	e.apply(host)
	e.expectFrom(cdn, "a", "http://a.test/", claims...)
	e.expectFrom(cdn, "403", "http://a.test/")
	e.expectFrom(stranger, "403", "http://a.test/", claims...)
}

func testClientAddressHeader(e *env) {
	e.trust(lb.TrustedProxies{Header: "cf-connecting-ip"})
	e.apply(e.hostBehindProxy())

	claims := []string{"CF-Connecting-IP", "192.0.2.7", "CF_Connecting_IP", "203.0.113.1", "X-Forwarded-For", "203.0.113.1"}
	for from, want := range map[string]string{trustedAddress: "192.0.2.7", untrustedAddress: untrustedAddress} {
		r := e.expectFrom(peer{address: from}, "a", "https://a.test/", claims...)
		e.expectClient(r, want, "https", "28443")
		e.equal("the header", r.Header.Get("Got-CF-Connecting-IP")+r.Header.Get("Got-CF_Connecting_IP"), want)
	}
	e.expectFrom(peer{address: trustedAddress}, "403", "http://a.test/allow", "X-Forwarded-For", "192.0.2.7")
}

func testProxyProtocol(e *env) {
	version1 := func(client string) string { return "PROXY TCP4 " + client + " 203.0.113.80 40000 443\r\n" }
	// This names the client 192.0.2.7:40000 and the server 203.0.113.80:443.
	const version2 = "\r\n\r\n\x00\r\nQUIT\n" + "\x21\x11\x00\x0c" + "\xc0\x00\x02\x07" + "\xcb\x00\x71\x50" + "\x9c\x40\x01\xbb"

	e.trust(lb.TrustedProxies{ProxyProtocolFrom: prefixes(trustedAddress + "/32")})
	e.backend("through", lb.Backend{TLS: true})
	passthrough := &lb.Host{Name: "p.test", Tenant: tenant, Passthrough: []lb.Share{{Backend: backendID("through"), Weight: 1}}}
	host := e.hostBehindProxy()
	e.apply(host, passthrough)

	// The client's own headers pass through a layer 4 load balancer.
	forged := []string{"X-Forwarded-For", "203.0.113.1", "X-Forwarded-Proto", "https", "Authorization", "200"}
	for _, header := range []string{version1("192.0.2.7"), version2} {
		appliance := peer{trustedAddress, header}
		e.expectClient(e.expectFrom(appliance, "a", "http://a.test/", forged...), "192.0.2.7", "http", "28080")
		e.expectClient(e.expectFrom(appliance, "a", "https://a.test/", forged...), "192.0.2.7", "https", "28443")
		e.expectAuthenticatorSaw(e.expectFrom(appliance, "a", "https://a.test/private", forged...), "[192.0.2.7] [28443]")
		e.expectFrom(appliance, "a", "http://a.test/allow")
		e.expectFrom(appliance, "403", "https://a.test/deny")
		e.expectFrom(appliance, "308", "http://a.test/secure", forged...)
	}

	viaCDN := peer{trustedAddress, version1("198.51.100.1")}
	e.expectClient(e.expectFrom(viaCDN, "a", "http://a.test/", forged...), "203.0.113.1", "https", "443")

	for _, url := range []string{"http://a.test/", "https://a.test/", "https://p.test/"} {
		e.expectFrom(peer{untrustedAddress, version1(trustedAddress)}, "error", url)
		e.expectFrom(peer{untrustedAddress, version2}, "error", url)
		e.expectFrom(peer{address: untrustedAddress}, "error", url)
		e.expectFrom(peer{address: trustedAddress}, "error", url)
	}

	// An external load balancer without a CDN: no client's headers count, not even from the balancer's range.
	e.plain.TrustedProxies = &lb.TrustedProxies{ProxyProtocolFrom: prefixes(trustedAddress + "/32")}
	e.secure.TrustedProxies = e.plain.TrustedProxies
	e.apply(host, passthrough)
	neighbor := peer{trustedAddress, version1(trustedAddress)}
	e.expectClient(e.expectFrom(neighbor, "a", "http://a.test/", forged...), trustedAddress, "http", "28080")
	e.expectAuthenticatorSaw(e.expectFrom(neighbor, "a", "https://a.test/private", forged...), "[127.0.0.2] [28443]")
	e.expectFrom(peer{trustedAddress, version2}, "a", "http://a.test/allow")
	e.expectFrom(peer{untrustedAddress, version2}, "error", "http://a.test/")
	e.expectFrom(peer{trustedAddress, version1("224.0.0.0")}, "error", "http://a.test/") // See lb.NoClients.

	e.secure.Sources = prefixes("192.0.2.0/24")
	e.apply(host, passthrough)
	e.expectFrom(peer{trustedAddress, version2}, "through", "https://p.test/")
	e.expectFrom(peer{trustedAddress, version1("203.0.113.1")}, "error", "https://p.test/")
}

func TestEnvoyBehindTrustedProxy(t *testing.T) {
	d := startEnvoy(t)
	cdn := peer{address: trustedAddress}

	t.Run("error pages get the client", func(t *testing.T) {
		e := newEnv(t, d, 5)
		e.trust(lb.TrustedProxies{Header: "client-ip"})
		e.plain.Sources = prefixes("192.0.2.0/24")
		e.backend("pages", lb.Backend{})
		e.backend("idle", lb.Backend{}).Endpoints = nil
		e.answerWith("missing", lb.Backend{}, http.StatusNotFound)
		e.apply(e.host("a.test", e.rule(lb.PathPrefix, "/idle", "idle", withErrorPages), e.all("missing", withErrorPages)))

		for _, url := range []string{"http://a.test/", "http://a.test/idle"} {
			h := e.expectFrom(cdn, "pages", url, "Client-Ip", "192.0.2.7").Header
			for _, name := range []string{"X-Forwarded-For", "X-Real-Ip", "Client-Ip"} {
				e.equal(name, h["Got-"+name], "[192.0.2.7]")
			}
			e.expectFrom(cdn, "403", url, "Client-Ip", "203.0.113.1", "X-Envoy-Error-Page", "http/"+string(tenant)+"/pages")
		}
	})

	t.Run("a claimed scheme does not replace a client certificate", func(t *testing.T) {
		e := newEnv(t, d, 6)
		e.trust(lb.TrustedProxies{})
		e.applyConfig(e.mergedConfig(e.host("a.test",
			e.rule(lb.PathPrefix, "/api", "a", verifiedBy(e.issueIdentity("ca", nil), lb.ClientAuth{})),
			e.rule(lb.PathPrefix, strings.TrimSuffix(lb.ACMEChallengePath, "/"), "solver"),
			e.all("a"))))

		for url, want := range map[string]string{
			"http://a.test/":      "503",
			"http://a.test//api":  "503",
			"https://a.test//api": "400",
			"http://a.test" + lb.ACMEChallengePath + "token":         "solver",
			"http://a.test" + lb.ACMEChallengePath + "..%2f..%2fapi": "400",
		} {
			e.expectFrom(cdn, want, url, "X-Forwarded-Proto", "https", "Ssl-Client-Verify", "SUCCESS")
		}
	})
}
