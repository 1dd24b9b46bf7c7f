//go:build e2e

package layer7test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func testRequestMatches(e *env) {
	e.apply(e.host("a.test",
		e.all("post", func(r *lb.Rule) { r.Method = http.MethodPost }),
		e.all("query", func(r *lb.Rule) {
			r.Query = []lb.HeaderMatch{{Name: "Color", Value: "red"}, {Name: "size", Value: `\d+`, Regex: true}}
		}),
		e.all("other")))
	e.equal("POST", e.do(e.request(http.MethodPost, "http://a.test/", nil)), "post")
	for query, want := range map[string]string{"size=12&Color=red": "query", "Color=red": "other", "color=red&size=1": "other", "Color=red&size=1x": "other"} {
		e.expect(want, "http://a.test/?"+query)
	}
}

func testSplit(e *env) {
	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) {
		r.Backend, r.Split = lb.BackendID{}, []lb.Share{{Backend: r.Backend, Weight: 7}, {Backend: e.all("b").Backend, Weight: 2}, {Weight: 1}}
	})))
	counts, client := map[string]int{}, e.client(false)
	for range 1000 {
		counts[send(client, e.request(http.MethodGet, "http://a.test/", nil)).String()]++
	}
	// The bounds are about six standard deviations from the mean.
	if len(counts) != 3 || counts["a"] < 610 || counts["b"] < 120 || counts["500"] < 40 {
		e.Errorf("got %v, want about 700 for a, 200 for b and 100 with status 500", counts)
	}
}

func testPrefixRewrite(e *env) {
	rewrite := func(from, to string) *lb.Rule {
		return e.rule(lb.PathPrefix, from, "a", func(r *lb.Rule) { r.RewritePrefix, r.RewriteHostname = to, "internal.test" })
	}
	e.apply(e.host("a.test", rewrite("/strip", "/"), rewrite("/v1.0", "/api/"), rewrite("/", "/root")))
	for path, want := range map[string]string{
		"/strip": "/", "/strip/": "/", "/strip/x?q=1": "/x?q=1", "/v1.0": "/api", "/v1.0/": "/api/", "/v1.0/x": "/api/x", "/": "/root/", "/stripped": "/root/stripped",
	} {
		h := e.expect("a", "http://a.test"+path).Header
		e.equal(path, []string{h.Get("Got-Uri"), h.Get("Got-Host"), h.Get("Got-X-Forwarded-Host")}, []string{want, "internal.test", "a.test"})
	}
}

func testRedirects(e *env) {
	redirect := func(path string, to lb.Redirect, hostname, prefix string) *lb.Rule {
		return &lb.Rule{Tenant: tenant, Route: "a", Match: lb.Match{PathType: lb.PathPrefix, Path: path}, Redirect: &to, RewriteHostname: hostname, RewritePrefix: prefix}
	}
	e.apply(e.host("a.test",
		redirect("/scheme", lb.Redirect{Scheme: "https", Status: 301}, "", ""), redirect("/host", lb.Redirect{Status: 302}, "b.test", ""),
		redirect("/port", lb.Redirect{Port: 8443, Status: 303}, "", ""), redirect("/old", lb.Redirect{Status: 307}, "", "/new")))
	for path, want := range map[string]string{
		"/scheme": "301 https://a.test/scheme", "/host": "302 http://b.test/host", "/port": "303 http://a.test:8443/port", "/old/x?q=1": "307 http://a.test:8080/new/x?q=1",
	} {
		status, location, _ := strings.Cut(want, " ")
		e.equal(path, e.expect(status, "http://a.test:8080"+path).Header.Get("Location"), location)
	}
}

func testHeaderChanges(e *env) {
	literal := fmt.Sprintf("100%% %%ENVIRONMENT(%s)%%", secretName)
	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) {
		r.RequestHeaders = lb.HeaderChanges{Remove: []string{"gone"}, Set: []lb.Header{{Name: "set", Value: literal}}, Add: []lb.Header{{Name: "add", Value: "new"}}}
		r.ResponseHeaders = lb.HeaderChanges{Remove: []string{"got-uri"}, Set: []lb.Header{{Name: "got-host", Value: literal}}}
	})))
	h := e.expect("a", "http://a.test/", "Gone", "old", "Set", "old", "Add", "old").Header
	for name, want := range map[string]string{"Got-Gone": "", "Got-Set": literal, "Got-Add": "old,new", "Got-Uri": "", "Got-Host": literal} {
		e.equal(name, strings.Join(h.Values(name), ","), want)
	}
}

func testMirrors(e *env) {
	var copied atomic.Value
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		copied.Store(r.Host + r.URL.Path)
		w.WriteHeader(http.StatusInternalServerError)
	}))
	defer mirror.Close()
	e.backend("mirror", lb.Backend{}).Endpoints = []netip.AddrPort{netip.MustParseAddrPort(mirror.Listener.Addr().String())}
	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) { r.Mirrors = []lb.Share{{Backend: backendID("mirror"), Weight: 1_000_000}} })))
	e.expect("a", "http://a.test/cart")
	e.eventually("the mirror to get the request", func() bool { return copied.Load() == "a.test/cart" })
}

func testTimeout(e *env) {
	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) { r.Timeout = 100 * time.Millisecond })))
	e.expect("504", "http://a.test/hang")
}

func testResponseRewrites(e *env) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Set-Cookie"] = []string{"a=1; Path=/; Domain=inner.test", "b=2"}
		http.Redirect(w, r, "http://inner.test/login", http.StatusFound)
	}))
	defer server.Close()
	rule := e.all("inner", func(r *lb.Rule) {
		r.RewriteHostname = "inner.test"
		r.ResponseRewrites = []lb.ResponseRewrite{
			{Target: lb.RewriteLocation, From: "http://inner.test/", To: "${scheme}://${host}/a%20b/"},
			{Target: lb.RewriteCookiePath, From: "/", To: "/app"},
			{Target: lb.RewriteCookieDomain, From: "inner.test", To: "${host}"},
		}
	})
	e.backend("inner", lb.Backend{}).Endpoints = []netip.AddrPort{netip.MustParseAddrPort(server.Listener.Addr().String())}
	e.apply(e.host("a.test", rule))

	h := e.expect("302", "https://a.test/").Header
	e.equal("Location", h.Values("Location"), []string{"https://a.test/a%20b/login"})
	e.equal("Set-Cookie", h.Values("Set-Cookie"), []string{"a=1; Path=/app; Domain=a.test", "b=2"})
}

func testBackendServerName(e *env) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Server-Name", r.TLS.ServerName)
		echo("named")(w, r)
	}))
	defer server.Close()
	backend := e.backend("named", lb.Backend{TLS: true, ServerName: "b.test"})
	backend.Endpoints = []netip.AddrPort{netip.MustParseAddrPort(server.Listener.Addr().String())}
	e.apply(e.host("a.test", e.all("named")))
	e.equal("server name", e.expect("named", "http://a.test/").Header.Get("Server-Name"), "b.test")
}
