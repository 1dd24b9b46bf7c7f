//go:build e2e

package layer7test

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// answerWith makes the named backend answer with status. The result holds the last request, and counts them.
func (e *env) answerWith(name string, options lb.Backend, status int) *recordedRequests {
	recorded := &recordedRequests{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		recorded.lastURL.Store(r.Host + r.URL.Path)
		recorded.count.Add(1)
		w.WriteHeader(status)
	}))
	e.Cleanup(server.Close)
	e.backend(name, options).Endpoints = []netip.AddrPort{netip.MustParseAddrPort(server.Listener.Addr().String())}
	return recorded
}

type recordedRequests struct {
	lastURL atomic.Value
	count   atomic.Int32
}

func withErrorPages(r *lb.Rule) {
	r.ErrorPages = &lb.ErrorPages{
		Backend:    backendID("pages"),
		Statuses:   []int{http.StatusForbidden, http.StatusNotFound, http.StatusServiceUnavailable},
		SetHeaders: []lb.Header{{Name: "x-namespace", Value: "100%"}},
	}
}

func testErrorPages(e *env) {
	e.backend("pages", lb.Backend{})
	e.backend("idle", lb.Backend{}).Endpoints = nil
	e.answerWith("missing", lb.Backend{}, http.StatusNotFound)
	e.answerWith("gone", lb.Backend{}, http.StatusGone)
	proxyErrorsOnly := func(r *lb.Rule) { r.ErrorPages.ProxyErrorsOnly = true }
	e.apply(e.host("a.test",
		e.rule(lb.PathPrefix, "/missing", "missing", withErrorPages, func(r *lb.Rule) { r.RewritePrefix = "/inner" }),
		e.rule(lb.PathPrefix, "/gone", "gone", withErrorPages),
		e.rule(lb.PathPrefix, "/kept", "missing", withErrorPages, proxyErrorsOnly),
		e.rule(lb.PathPrefix, "/idle", "idle", withErrorPages, proxyErrorsOnly),
		e.all("a", withErrorPages)))

	for _, scheme := range []string{"http", "https"} {
		h := e.expect("pages", scheme+"://a.test/missing/x?q=1", "Accept", "text/html", "X-Code", "forged").Header
		for name, want := range map[string]string{
			"Uri":                "/?q=1",
			"X-Code":             "404",
			"X-Format":           "text/html",
			"X-Original-Uri":     "/missing/x?q=1",
			"X-Namespace":        "100%",
			"X-Forwarded-Proto":  scheme,
			"X-Envoy-Error-Page": "",
		} {
			e.equal(name, h.Get("Got-"+name), want)
		}
	}
	e.equal("internal header", e.expect("a", "http://a.test/").Header.Get("X-Envoy-Request-Duration"), "")
	e.expect("410", "http://a.test/gone")
	e.expect("404", "http://a.test/kept")
	e.equal("X-Code", e.expect("pages", "http://a.test/idle").Header.Get("Got-X-Code"), "503")
}

func testErrorPageAccess(e *env) {
	pages := e.answerWith("pages", lb.Backend{}, http.StatusOK)
	e.apply(e.host("a.test", e.all("a", withErrorPages, func(r *lb.Rule) {
		r.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	})))

	e.expect("403", "http://a.test/")
	e.expect("403", "http://a.test/", "X-Envoy-Error-Page", "http/"+string(tenant)+"/pages")
	e.equal("requests for pages", pages.count.Load(), 0)
}

func testMirrorHostname(e *env) {
	mirror := e.answerWith("mirror", lb.Backend{}, http.StatusOK)
	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) {
		r.Mirrors = []lb.Share{{Backend: backendID("mirror"), Weight: 1_000_000}}
		r.MirrorHostname = "b.test"
	})))

	e.equal("Host", e.expect("a", "http://a.test/cart").Header.Get("Got-Host"), "a.test")
	e.eventually("the mirror to get the request", func() bool { return mirror.lastURL.Load() == "b.test/cart" })
}

func testIdempotentRetries(e *env) {
	web := e.answerWith("web", lb.Backend{RuleRetries: true}, http.StatusBadGateway)
	e.apply(e.host("a.test", e.all("web", func(r *lb.Rule) {
		r.Retry = &lb.Retry{Attempts: 2, Statuses: []int{http.StatusBadGateway}, IdempotentOnly: true, Backoff: time.Millisecond}
	})))

	for method, want := range map[string]int{http.MethodGet: 3, http.MethodDelete: 3, http.MethodPost: 1} {
		e.equal(method, e.do(e.request(method, "http://a.test/", nil)), "502")
		e.equal(method+" requests", web.count.Swap(0), want)
	}
}

func TestIncompleteRequestIsAnsweredDespiteErrorPages(t *testing.T) {
	e := newEnvoyEnv(t, 235)
	h := e.tenantHost(tenant, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close") // Otherwise, the server would wait for the body.
		w.WriteHeader(http.StatusNotFound)
	})
	h.Rules[0].ErrorPages = &lb.ErrorPages{Backend: h.Rules[0].Backend, Statuses: []int{http.StatusNotFound}}
	for _, protocol := range []string{"websocket", "other"} {
		e.equal(protocol, e.statusFrom(h, "/", "Connection: keep-alive, Upgrade", "Upgrade: "+protocol), http.StatusNotFound)
	}
	for _, upload := range []string{"Content-Length: 100", "Transfer-Encoding: chunked"} {
		e.equal(upload, e.statusFrom(h, "/", upload), http.StatusNotFound)
	}
}
