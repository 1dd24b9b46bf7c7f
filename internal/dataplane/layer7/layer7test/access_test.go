//go:build e2e

package layer7test

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func withPassword(r *lb.Rule) {
	r.BasicAuth = &lb.BasicAuth{Realm: "100% private", Credentials: "users"}
}

func basicCredentials(text string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(text))
}

// configWithUsers has the user ann with the password secret.
func (e *env) configWithUsers(hosts ...*lb.Host) *layer7.Config {
	c := e.config(hosts...)
	c.Passwords = map[lb.CertificateID]*lb.Passwords{{Tenant: tenant, Name: "users"}: lb.ParsePasswords("ann:{PLAIN}secret")}
	return c
}

func testBasicAuth(e *env) {
	orFrom := func(cidr string) func(*lb.Rule) {
		return func(r *lb.Rule) { r.SatisfyAny, r.Sources = true, []netip.Prefix{netip.MustParsePrefix(cidr)} }
	}
	e.applyConfig(e.configWithUsers(e.host("a.test",
		e.rule(lb.PathPrefix, "/private", "a", withPassword),
		e.rule(lb.PathPrefix, "/near", "a", withPassword, orFrom("127.0.0.0/8")),
		e.rule(lb.PathPrefix, "/far", "a", withPassword, orFrom("192.0.2.0/24")),
		e.rule(lb.PathPrefix, "/secure", "a", withPassword, func(r *lb.Rule) { r.RedirectToHTTPS = true }),
		e.rule(lb.PathPrefix, "/moved", "a", withPassword, func(r *lb.Rule) { r.Backend, r.Redirect = lb.BackendID{}, &lb.Redirect{Status: 302} }),
		e.rule(lb.PathPrefix, "/missing", "a", withPassword, func(r *lb.Rule) { r.BasicAuth.Credentials = "missing" }),
		e.rule(lb.PathPrefix, "/cors", "a", withPassword, func(r *lb.Rule) { r.CORS = &lb.CORS{AllowOrigins: []string{"*"}} }),
		e.all("open"))))

	challenge := e.expect("401", "http://a.test/private").Header.Get("WWW-Authenticate")
	e.equal("challenge", challenge, `Basic realm="100% private"`)
	e.expect("401", "http://a.test/private", "Authorization", basicCredentials("ann:wrong"))
	e.expect("401", "http://a.test/private", "Connection", "Upgrade", "Upgrade", "websocket")
	for path, want := range map[string]string{
		"/": "open", "/PRIVATE": "403", "/near": "a", "/far": "401", "/secure": "308", "/moved": "401", "/missing": "503", "/cors": "401",
	} {
		e.expect(want, "http://a.test"+path)
	}
	for _, url := range []string{"https://a.test/private", "http://a.test/far"} {
		e.expect("a", url, "Authorization", basicCredentials("ann:secret"))
	}

	preflight := e.request(http.MethodOptions, "http://a.test/cors", nil, "Origin", "https://b.test", "Access-Control-Request-Method", "PUT")
	e.equal("preflight", e.do(preflight).StatusCode, http.StatusOK)
	denied := e.expect("401", "http://a.test/cors", "Origin", "https://b.test")
	e.equal("a script can read the denial", denied.Header.Get("Access-Control-Allow-Origin") != "", true)
}

// authenticator answers with the status in the header Authorization, and describes the request in Seen.
func authenticator(w http.ResponseWriter, r *http.Request) {
	status := http.StatusUnauthorized
	_, _ = fmt.Sscan(r.Header.Get("Authorization"), &status)
	for name := range r.Header {
		if strings.HasPrefix(strings.ToLower(name), lb.InternalHeaderPrefix) {
			status = http.StatusBadRequest
		}
	}
	body, _ := io.ReadAll(r.Body)
	w.Header().Set("Seen-Body", fmt.Sprintf("%x", sha256.Sum256(body)))
	w.Header().Set("Seen", fmt.Sprintln(r.Method, r.Host, r.RequestURI, r.Header["X-Original-Url"], r.Header["X-Original-Method"],
		r.Header["X-Forwarded-For"], r.Header["X-Forwarded-Port"], r.Header["Other"]))
	w.Header()["Set-Cookie"] = []string{"a=1", "b=2"}
	w.Header().Set("Location", "/elsewhere")
	w.WriteHeader(status)
	fmt.Fprint(w, "explanation")
}

func testExternalAuth(e *env) {
	server := httptest.NewServer(http.HandlerFunc(authenticator))
	defer server.Close()
	e.backend("auth", lb.Backend{}).Endpoints = []netip.AddrPort{netip.MustParseAddrPort(server.Listener.Addr().String())}
	protected := func(path string, auth lb.ExternalAuth) *lb.Rule {
		auth.ResponseHeaders = []string{"seen", "seen-body", "x-user"}
		return e.rule(lb.PathPrefix, path, "a", func(r *lb.Rule) { r.ExternalAuth = &auth })
	}
	e.apply(e.host("a.test",
		e.rule(lb.PathPrefix, "/oauth2", "auth"),
		protected("/forward", lb.ExternalAuth{Forward: true, Backend: backendID("auth"), Path: "/check"}),
		protected("/body", lb.ExternalAuth{Forward: true, Backend: backendID("auth"), MaxBodyBytes: 65535}),
		protected("/loop", lb.ExternalAuth{Path: "/loop"}),
		protected("/", lb.ExternalAuth{Host: "${host}", Path: "/oauth2/auth", SignInURL: "https://${host}/start?rd=${escaped.uri}"})))

	forged := []string{"X-User", "root", "X_User", "root", "Seen", "x", "X-Original-Method", "x", "X-Forwarded-For", "192.0.2.1", "Other", "1"}
	h := e.expect("a", "https://a.test/x?y=1", append(forged, "Authorization", "202", "X-Forwarded-Proto", "http")...).Header
	e.equal("subrequest", h["Got-Seen"], "[GET a.test /oauth2/auth [https://a.test/x?y=1] [GET] [127.0.0.1] [28443] [1]]")
	e.equal("forged user", h.Get("Got-X-User")+h.Get("Got-X_User"), "")
	e.equal("cookies", h["Set-Cookie"], "[a=1 b=2]")

	h = e.expect("302", "http://a.test/x?y=1").Header
	e.equal("sign-in URL", h.Get("Location"), "https://a.test/start?rd=%2Fx%3Fy%3D1")
	e.equal("cookies", h["Set-Cookie"], "[a=1 b=2]")
	e.expect("403", "http://a.test/", "Authorization", "403")
	e.expect("500", "http://a.test/", "Authorization", "302")
	e.expect("500", "http://a.test/loop", "Authorization", "200")

	h = e.expect("a", "http://a.test/forward?y=1", append(forged, "Authorization", "200")...).Header
	e.equal("forwarded request", h["Got-Seen"], "[GET a.test /check/forward?y=1 [] [] [127.0.0.1] [28080] []]")
	e.equal("denial", e.expect("418", "http://a.test/forward", "Authorization", "418").body, "explanation")

	for size, want := range map[int]string{0: "a", 65535: "a", 65536: "413"} {
		text := strings.Repeat("\xff", size)
		chunked := io.MultiReader(strings.NewReader(text))
		for _, body := range []io.Reader{strings.NewReader(text), chunked} {
			r := e.do(e.request(http.MethodPost, "http://a.test/body", body, "Authorization", "200"))
			check(e.T, r.err)
			e.equal(fmt.Sprintf("a body of %d bytes", size), r, want)
			e.equal("the backend got the body", r.body == text, want == "a")
			digest := fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
			e.equal("the authenticator got the body", r.Header.Get("Got-Seen-Body") == digest, want == "a")
		}
	}

	// The other rules do not wait for a body.
	e.equal("without the body", e.sendRaw(http.MethodPost, "/forward", "Host: a.test", "Content-Length: 1"), "401")

	server.Close()
	e.expect("500", "http://a.test/", "Authorization", "200")
}

func testClientLimits(e *env) {
	limited := func(name string, limits lb.ClientLimits) *lb.Host {
		limits.BurstMultiplier = 2
		return e.host(name+".test", e.all(name, func(r *lb.Rule) { r.ClientLimits = &limits }))
	}
	e.apply(
		limited("rate", lb.ClientLimits{RequestsPerMinute: 1}),
		limited("exempt", lb.ClientLimits{RequestsPerMinute: 1, Exempt: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}}),
		limited("busy", lb.ClientLimits{ConcurrentRequests: 2}),
		limited("trailers", lb.ClientLimits{ConcurrentRequests: 2}))

	for _, want := range []string{"rate", "rate", "503"} {
		e.expect(want, "http://rate.test/")
		e.expect("exempt", "http://exempt.test/")
	}

	ping := e.webSocket("http://busy.test/")
	stream := e.stream("http://busy.test")
	ping()
	e.expect("503", "http://busy.test/")
	stream.Close()
	for range 5 {
		e.eventually("a finished request to stop counting", func() bool { return e.get("http://busy.test/").String() == "busy" })
	}

	e.backend("trailers", lb.Backend{HTTP2: true})
	e.apply(limited("trailers", lb.ClientLimits{ConcurrentRequests: 2}))
	r := send(e.client(true), e.request(http.MethodGet, "https://trailers.test/stream", nil))
	check(e.T, r.err)
	e.equal("trailer", r.Trailer.Get("Grpc-Status"), "0")
}

func testAccessDuringRestart(e *env) {
	config := e.configWithUsers(e.host("a.test", e.all("a", withPassword, func(r *lb.Rule) {
		r.SatisfyAny, r.Sources = true, []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
		r.ClientLimits = &lb.ClientLimits{ConcurrentRequests: 10, BurstMultiplier: 1}
	})))
	e.applyConfig(config)
	ping := e.webSocket("http://a.test/")

	e.restart()
	ping()
	answer := make(chan result, 1)
	go func() { answer <- e.get("http://a.test/") }()
	select {
	case r := <-answer:
		e.Fatalf("got %v while the proxy was not running, want the request to wait", r)
	case <-time.After(300 * time.Millisecond):
	}

	e.applyConfig(config)
	e.equal("the request that waited", <-answer, "a")
	ping()
}

// A script can tell a refusal from a network error only if the refusal has the CORS headers.
func TestEnvoyAddsCORSHeadersToRefusalsOfRulesWithoutPods(t *testing.T) {
	const origin = "https://app.test"
	e := newEnv(t, startEnvoy(t), 240)
	e.backends[backendID("empty")] = &layer7.Backend{}
	refuses := e.serveBackend(backendID("auth"), func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })

	for _, backend := range []lb.BackendID{backendID("empty"), {}} {
		for _, allowed := range []string{origin, "*"} {
			rule := e.all("empty")
			rule.Backend = backend
			rule.CORS = &lb.CORS{AllowOrigins: []string{allowed}, IngressStyle: true}
			open := *rule
			rule.ExternalAuth = &lb.ExternalAuth{Backend: refuses}
			e.apply(e.host("a.test", rule), e.host("open.test", &open))

			for host, status := range map[string]string{"a.test": "401", "open.test": "503"} {
				got := e.expect(status, "http://"+host+"/", "Origin", origin).Header.Get("Access-Control-Allow-Origin")
				e.equal(fmt.Sprintf("the origin in status %s, with the backend %q", status, backend.Pool), got, allowed)
			}
		}
	}
}
