//go:build e2e

package layer7test

import (
	"net/http"
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
)

func testHeaderTemplates(e *env) {
	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) {
		r.RewritePrefix = "/inner"
		r.RequestHeaders.Set = []lb.Header{
			{Name: "url", Value: "${method} ${scheme}://${host}:${port}${uri}", Template: true},
			{Name: "parts", Value: "${path} ${query} ${client} ${header.Color} $$1 100%", Template: true},
			{Name: "user", Value: "${user}", Template: true},
		}
	})))

	h := e.expect("a", "http://a.test/cart?q=a%0D%0Ab", "Color", "red", "User", "forged", "X-Forwarded-Proto", "https").Header
	e.equal("url", h.Get("Got-Url"), "GET http://a.test:28080/cart?q=a%0D%0Ab")
	e.equal("parts", h.Get("Got-Parts"), "/cart q=a%0D%0Ab 127.0.0.1 red $1 100%")
	e.equal("user", h.Get("Got-User"), "")
}

func testResponses(e *env) {
	respond := func(path string, response lb.Response) *lb.Rule {
		return &lb.Rule{Tenant: tenant, Route: "a", Match: lb.Match{PathType: lb.PathPrefix, Path: path}, Response: &response}
	}
	e.apply(e.host("a.test",
		respond("/old", lb.Response{Status: http.StatusMovedPermanently, Location: "${scheme}://www.${host}${uri}"}),
		respond("/config", lb.Response{Status: http.StatusForbidden}),
		e.all("a")))

	e.equal("Location", e.expect("301", "https://a.test/old/x?q=1").Header.Get("Location"), "https://www.a.test/old/x?q=1")
	e.expect("403", "http://a.test/config/key")
	if got := e.get("http://a.test/config%2Fkey").String(); got == "a" {
		e.Errorf("another spelling of a denied path reached the backend")
	}
}

func testDeniedSources(e *env) {
	deny := func(cidr string) func(*lb.Rule) {
		return func(r *lb.Rule) {
			r.Sources = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}
			r.DeniedSources = []netip.Prefix{netip.MustParsePrefix(cidr)}
		}
	}
	e.apply(e.host("a.test", e.rule(lb.PathPrefix, "/closed", "a", deny("127.0.0.0/8")), e.all("a", deny("192.0.2.0/24"))))

	e.expect("a", "http://a.test/")
	e.expect("403", "http://a.test/closed")
	e.expect("403", "http://a.test/closed", "Connection", "Upgrade", "Upgrade", "websocket")
}

func testBlock(e *env) {
	site := e.host("a.test", e.rule(lb.PathPrefix, "/docs", "a"))
	site.Block = &lb.Block{Sources: prefixes("192.0.2.0/24"), Headers: []lb.HeaderPattern{
		{Name: "user-agent", Type: lb.PatternExact, Value: "scanner", IgnoreCase: true},
		{Name: "user-agent", Type: lb.PatternSubstring, Value: "crawler", IgnoreCase: true},
		{Name: "user-agent", Type: lb.PatternRegex, Value: `bot\d`},
		{Name: "referer", Type: lb.PatternRegex, Value: `^https?://spam\d`},
	}}
	closed := e.host("b.test", e.all("a"))
	closed.Block = &lb.Block{Sources: prefixes("127.0.0.0/8")}
	e.apply(site, closed, e.host("c.test", e.all("a")))

	for _, url := range []string{"http://a.test/docs", "https://a.test/docs", "http://a.test//docs", "http://a.test/missing"} {
		e.expect("403", url, "User-Agent", "Scanner")
		e.expect("403", url, "User-Agent", "Mozilla/5.0 (CRAWLER/1.0)")
	}
	e.expect("403", "http://a.test/docs", "Referer", "http://spam1.test/")
	e.expect("403", "http://a.test/docs", "User-Agent", "\xff bot7 \xff")
	e.expect("403", "http://a.test/docs", "User-Agent", "crawler", "Connection", "Upgrade", "Upgrade", "websocket")
	e.expect("a", "http://a.test/docs", "User-Agent", "Scanner/2", "Referer", "http://a.test/http://spam1")
	e.expect("403", "http://b.test/")
	e.expect("a", "http://c.test/", "User-Agent", "crawler")

	// Envoy serves the names that are too long for a wildcard from the wildcard's virtual host.
	unlisted, wildcard := e.host("", e.all("b")), e.host("*.a.test", e.all("a"))
	unlisted.Block = &lb.Block{Headers: []lb.HeaderPattern{{Name: "user-agent", Type: lb.PatternExact, Value: "other"}}}
	wildcard.Block = site.Block
	e.apply(unlisted, wildcard)
	e.expect("403", "http://x.a.test/", "User-Agent", "crawler")
	e.expect("a", "http://x.a.test/", "User-Agent", "other")
	e.expect("403", "http://y.x.a.test/", "User-Agent", "other")
	e.expect("b", "http://y.x.a.test/", "User-Agent", "crawler")
}
