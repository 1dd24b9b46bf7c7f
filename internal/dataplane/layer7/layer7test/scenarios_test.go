//go:build e2e

package layer7test

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// scenario is a test and a row of the feature table.
type scenario struct {
	name, behavior string
	run            func(*env)
	features       lb.Features
	// only, if set, selects the data planes that have the behavior.
	only func(*dataplane) bool
}

func (s scenario) appliesTo(d *dataplane) bool {
	return d.Features()&s.features == s.features && (s.only == nil || s.only(d))
}

func scenarios() []scenario {
	return []scenario{
		{name: "hosts", behavior: "Exact hostnames, wildcards for one label, and a default host", run: testHosts},
		{name: "paths", behavior: "Exact and Prefix paths, in order", run: testPaths},
		{name: "normalization", behavior: "Dot segments and repeated slashes are resolved before matching", run: testNormalization},
		{name: "forwarded", behavior: "Host is kept, and clients cannot forge X-Forwarded-For, -Proto or -Host", run: testForwarded},
		{name: "forged-headers", behavior: "Clients cannot forge X-Real-IP and the other proxy headers", run: testForgedHeaders},
		{name: "host-spellings", behavior: "An invalid Host gets status 400, and a final dot is ignored", run: testHostSpellings},
		{name: "sni", behavior: "The server name (SNI) selects the certificate", run: testServerNames},
		{name: "misdirected", behavior: "A request for a host that cannot share the TLS connection gets status 421", run: testMisdirected},
		{name: "shared-connections", behavior: "The hosts of one tenant's Ingresses share TLS connections instead, and serve clients without SNI",
			run: testSharedConnections, features: lb.FeatureClientAuth},
		{name: "client-certificates", behavior: "Client certificates for Ingresses", run: testClientCertificates, features: lb.FeatureClientAuth},
		{name: "client-authorities", behavior: "Revocation lists and depth limits for client certificates",
			run: testClientAuthorities, features: lb.FeatureClientAuth},
		{name: "http2", behavior: "HTTP/2 clients, and large request and response bodies", run: testHTTP2},
		{name: "websocket", behavior: "WebSockets", run: testWebSocket},
		{name: "redirect", behavior: "Redirects to HTTPS", run: testRedirect},
		{name: "endpoints", behavior: "Requests are balanced, and retried if an endpoint refuses the connection", run: testEndpoints},
		{name: "least-request", behavior: "Requests avoid a Pod that hangs, unless a route asks for round robin",
			run: testLeastRequest, only: ejects},
		{name: "ejection", behavior: "A Pod whose connections fail is ejected, but never the last one", run: testEjection, only: ejects},
		{name: "no-ejection", behavior: "A Pod's own errors, impatient clients and node ports cause no ejection",
			run: testNoEjection, only: ejects},
		{name: "slow-start", behavior: "A new Pod's share of the requests can grow slowly", run: testSlowStart, features: lb.FeatureSlowStart},
		{name: "max-requests", behavior: "Concurrent requests are limited", run: testMaxRequests},
		{name: "node-port", behavior: "Connections to node ports are replaced regularly", run: testNodePort},
		{name: "listener-sources", behavior: "Source ranges of a load balancer", run: testListenerSources},
		{name: "rule-sources", behavior: "Source ranges of a route", run: testRuleSources, features: lb.FeatureSourceRanges},
		{name: "trusted-proxies", behavior: "Trusted proxies name the client and the scheme", run: testTrustedProxies, features: lb.FeatureTrustedProxies},
		{name: "client-address-header", behavior: "Trusted proxies can use another header than X-Forwarded-For",
			run: testClientAddressHeader, features: lb.FeatureTrustedProxies},
		{name: "proxy-protocol", behavior: "The PROXY protocol from trusted proxies", run: testProxyProtocol, features: lb.FeatureTrustedProxies},
		{name: "basic-auth", behavior: "Basic authentication", run: testBasicAuth, features: lb.FeatureAuthentication},
		{name: "external-auth", behavior: "External authentication", run: testExternalAuth, features: lb.FeatureAuthentication},
		{name: "client-limits", behavior: "Limits for each client", run: testClientLimits, features: lb.FeatureClientLimits},
		{name: "access-restart", behavior: "Authenticated requests and WebSockets survive a restart of the proxy",
			run: testAccessDuringRestart, features: lb.FeatureAuthentication | lb.FeatureClientLimits},
		{name: "body-limit", behavior: "Body size limits", run: testBodyLimit, features: lb.FeatureBodyLimit},
		{name: "upgrade-body-limit", behavior: "Body size limits apply to requests with an Upgrade header",
			run: testUpgradeBodyLimit, features: lb.FeatureBodyLimit},
		{name: "path-spellings", behavior: "Restrictions apply to other spellings of a path",
			run: testPathSpellings, features: lb.FeatureSourceRanges},
		{name: "unpublished-paths", behavior: "Hidden dot segments cannot leave a published path",
			run: testUnpublishedPaths},
		{name: "limit-spellings", behavior: "Other spellings of a path cannot avoid its client limits",
			run: testLimitSpellings, features: lb.FeatureClientLimits},
		{name: "header-spellings", behavior: "Setting or removing a request header removes its other spellings",
			run: testHeaderSpellings, features: lb.FeatureHeaderChanges | lb.FeatureTemplates | lb.FeatureSplit},
		{name: "connection-options", behavior: "Clients cannot name headers in the Connection header that a backend gets",
			run: testConnectionOptions},
		{name: "strict-header-names", behavior: "Ingresses get no header names with underscores or dots by default",
			run: testStrictHeaderNames},
		{name: "expression-spellings", behavior: "Other spellings cannot avoid a restricted expression or method, or leave a rewritten prefix",
			run: testExpressionSpellings, features: lb.FeatureRegexPaths | lb.FeatureRewrite | lb.FeatureRequestMatches},
		{name: "idle-timeout", behavior: "Request timeouts", run: testIdleTimeout, features: lb.FeatureIdleTimeout},
		{name: "tls-backend", behavior: "TLS backends", run: testTLSBackend, features: lb.FeatureTLSBackends},
		{name: "grpc", behavior: "HTTP/2 and gRPC backends", run: testGRPC, features: lb.FeatureHTTP2Backends},
		{name: "http2-upgrades", behavior: "WebSockets reach HTTP/2 backends with HTTP/1.1",
			run: testUpgradeToHTTP2Backend, features: lb.FeatureHTTP2Backends},
		{name: "compression", behavior: "Compression with gzip, Brotli and zstd",
			run: testCompression, features: lb.FeatureCompression},
		{name: "compressed-streams", behavior: "Compression does not delay streams",
			run: testCompressedStreams, features: lb.FeatureCompression},
		{name: "tls-policy", behavior: "TLS versions, ciphers and curves",
			run: testTLSPolicy, features: lb.FeatureTLSPolicy},
		{name: "regex", behavior: "Regular expressions in paths", run: testRegex, features: lb.FeatureRegexPaths},
		{name: "rewrite", behavior: "Path rewrites", run: testRewrite, features: lb.FeatureRewrite | lb.FeatureRegexPaths},
		{name: "headers", behavior: "Header matches", run: testHeaders, features: lb.FeatureHeaderMatches},
		{name: "percent", behavior: "A percentage of requests goes to a canary", run: testPercent, features: lb.FeaturePercent},
		{name: "request-matches", behavior: "Method and query parameter matches", run: testRequestMatches, features: lb.FeatureRequestMatches},
		{name: "split", behavior: "Weighted backends", run: testSplit, features: lb.FeatureSplit},
		{name: "prefix-rewrite", behavior: "Prefix and hostname rewrites", run: testPrefixRewrite, features: lb.FeatureRewrite},
		{name: "redirects", behavior: "Redirects to another scheme, host, port or path", run: testRedirects, features: lb.FeatureRedirect | lb.FeatureRewrite},
		{name: "header-changes", behavior: "Changes to request and response headers", run: testHeaderChanges, features: lb.FeatureHeaderChanges},
		{name: "proxy-header-changes", behavior: "A route can replace proxy headers",
			run: testRouteReplacesProxyHeaders, features: lb.FeatureHeaderChanges},
		{name: "templates", behavior: "Variables in header changes", run: testHeaderTemplates, features: lb.FeatureTemplates},
		{name: "responses", behavior: "Fixed responses, and redirects to any URL", run: testResponses, features: lb.FeatureResponses},
		{name: "denied-sources", behavior: "Denied source ranges of a route", run: testDeniedSources, features: lb.FeatureDeniedSources},
		{name: "block", behavior: "Block lists of a host", run: testBlock, features: lb.FeatureBlock},
		{name: "cookie-affinity", behavior: "A cookie keeps a client on its endpoint", run: testCookieAffinity, features: lb.FeatureAffinity},
		{name: "header-affinity", behavior: "A header keeps a client on its endpoint", run: testHeaderAffinity, features: lb.FeatureAffinity},
		{name: "hash-affinity", behavior: "A hash of the request selects the endpoint", run: testHashAffinity, features: lb.FeatureAffinity},
		{name: "retries", behavior: "Retries for chosen statuses", run: testRuleRetries, features: lb.FeatureRetries},
		{name: "mirrors", behavior: "Request mirrors", run: testMirrors, features: lb.FeatureMirrors},
		{name: "mirror-hostname", behavior: "Mirrors with another Host header", run: testMirrorHostname, features: lb.FeatureMirrors},
		{name: "idempotent-retries", behavior: "Retries that leave out POST requests", run: testIdempotentRetries, features: lb.FeatureRetries},
		{name: "backend-server-name", behavior: "A server name for unverified TLS backends",
			run: testBackendServerName, features: lb.FeatureBackendServerName | lb.FeatureTLSBackends},
		{name: "response-rewrites", behavior: "Changes to a backend's redirects and cookies",
			run: testResponseRewrites, features: lb.FeatureResponseRewrites | lb.FeatureRewrite},
		{name: "error-pages", behavior: "Error pages from another backend", run: testErrorPages, features: lb.FeatureErrorPages},
		{name: "error-page-access", behavior: "A route can keep refused clients from its backend for error pages",
			run: testErrorPageAccess, features: lb.FeatureErrorPages | lb.FeatureSourceRanges},
		{name: "timeout", behavior: "Time limits for whole responses", run: testTimeout, features: lb.FeatureTimeout},
		{name: "cors", behavior: "CORS", run: testCORS, features: lb.FeatureCORS},
		{name: "passthrough", behavior: "TLS passthrough", run: testPassthrough, features: lb.FeaturePassthrough},
		{name: "listeners", behavior: "Gateway listeners, with client certificates", run: testListeners, features: lb.FeatureListeners},
		{name: "listener-certificates", behavior: "Several certificates on a Gateway listener", run: testListenerCertificates, features: lb.FeatureListeners},
		{name: "deep-wildcards", behavior: "Wildcards for several labels", run: testDeepWildcards, features: lb.FeatureDeepWildcards},
		{name: "verify-backend", behavior: "Verification of backend certificates", run: testVerifyBackend, features: lb.FeatureVerifyBackends},
		{name: "access-log", behavior: "Access logs", run: testAccessLog},
		{name: "metrics", behavior: "Request metrics per tenant", run: testMetrics, only: func(d *dataplane) bool { return d.metrics != nil }},
		{name: "counters", behavior: "Requests, latencies and bytes per route", run: testCounters, only: reportsTraffic},
		{name: "canary-traffic", behavior: "A canary's counters and logs have only its own requests",
			run: testCanaryTraffic, only: reportsTraffic},
		{name: "passthrough-counters", behavior: "Connections and bytes per route with TLS passthrough",
			run: testPassthroughCounters, features: lb.FeaturePassthrough, only: reportsTraffic},
		{name: "dials", behavior: "Failed connections to backends are counted for passive health checks",
			run: testDials, features: lb.FeaturePassthrough, only: countsDials},
		{name: "live-logs", behavior: "Live access logs per route", run: testLiveLogs, only: reportsTraffic},
		{name: "reasons", behavior: "Live access logs say why the proxy answered", run: testReasons, only: reportsTraffic},
		{name: "injection", behavior: "Special characters in a route cannot inject configuration", run: testInjection},
		{name: "bad-route", behavior: "A route or certificate that the data plane rejects affects no other route", run: testBadRoute},
		{name: "bad-restriction", behavior: "A restricted route that the data plane rejects stays closed", run: testBadRestrictedRoute},
		{name: "bind", behavior: "A port that cannot be opened affects no other port", run: testBind},
		{name: "removal", behavior: "Requests in progress finish after their backend and port are removed", run: testRemoval},
		{name: "changes", behavior: "No request fails during route changes and certificate rotation", run: testChanges},
		{name: "crash", behavior: "Runs as a separate process, and is restored after a crash", run: testCrash,
			only: func(d *dataplane) bool { return d.crash != nil }},
		{name: "restart", behavior: "Connections stay open while the proxy restarts", run: testRestart,
			only: func(d *dataplane) bool { return d.restart != nil }},
	}
}

func testHosts(e *env) {
	long := strings.Repeat(strings.Repeat("x", 60)+".", 4) + "test"
	hosts := []*lb.Host{
		e.host("a.test", e.all("a")), e.host("*.w.test", e.rule(lb.PathExact, "/", "wildcard")), e.host("exact.w.test", e.rule(lb.PathExact, "/", "exact")),
		e.host("reserved.w.test"), e.host("*."+long, e.all("long")), e.host("default", e.all("keyword")),
	}
	e.apply(hosts...)
	e.expect("404", "http://other.test/")
	e.expect("404", "http://two.labels.w.test/")
	e.apply(append(hosts, e.host("", e.all("default")))...)
	for _, scheme := range []string{"http://", "https://"} {
		for url, want := range map[string]string{
			"a.test/": "a", "x.w.test/": "wildcard", "exact.w.test/": "exact", "a." + long + "/": "long", "default/": "keyword",
			"other.test/": "default", "w.test/": "default", "two.labels.w.test/": "default", "127.0.0.1/": "default",
			"reserved.w.test/": "404", "exact.w.test/other": "404", "x.w.test/other": "404",
		} {
			e.expect(want, scheme+url)
		}
		e.expect("a", scheme+"A.test/", "Host", "a.TEST:1234")
		e.expect("wildcard", scheme+"X.W.test/", "Host", "x.w.TEST:1234")
	}
}

func testPaths(e *env) {
	e.apply(e.host("a.test",
		e.rule(lb.PathExact, "/api", "exact"), e.rule(lb.PathExact, "/dir/", "slash"), e.rule(lb.PathPrefix, "/api", "prefix"),
		e.rule(lb.PathPrefix, "/api/shadowed", "shadowed"), e.rule(lb.PathPrefix, "/a.b", "dot"), e.rule(lb.PathExact, "/a%20b", "space"),
		&lb.Rule{Tenant: tenant, Route: "missing", Match: lb.Match{PathType: lb.PathPrefix, Path: "/missing"}},
		e.all("fallback", func(r *lb.Rule) { r.Fallback = true })))
	for path, want := range map[string]string{
		"/api": "exact", "/api?q=1": "exact", "/api/": "prefix", "/api/v1": "prefix", "/api/shadowed": "prefix", "/apix": "fallback", "/API": "fallback",
		"/dir/": "slash", "/dir": "fallback", "/a.b": "dot", "/axb": "fallback", "/a%20b": "space", "/missing": "503", "/": "fallback",
	} {
		e.expect(want, "http://a.test"+path)
	}
}

func testNormalization(e *env) {
	e.apply(e.host("a.test", e.rule(lb.PathPrefix, "/admin", "admin"), e.all("public")))
	for path, want := range map[string]string{
		"/x/../admin": "admin /admin", "//admin//x/": "admin /admin/x/", "/./admin/.": "admin /admin/", "/x/%2e%2E/admin": "admin /admin",
		"/admin/../x?q=/../a;b": "public /x?q=/../a;b", "/a%2Fb%20c": "public /a%2Fb%20c", "/.well-known/x": "public /.well-known/x",
		"//a%3Fb%0D%0Ac": "public /a%3Fb%0D%0Ac",
	} {
		backend, uri, _ := strings.Cut(want, " ")
		e.equal("URI for "+path, e.expect(backend, "http://a.test"+path).Header.Get("Got-Uri"), uri)
	}
	e.expect("admin", "http://a.test/%61dmin")
}

func testForwarded(e *env) {
	e.apply(e.host("a.test", e.all("a")))
	for _, scheme := range []string{"http", "https"} {
		r := e.expect("a", scheme+"://a.test/", "Host", "a.test:1234", "X-Forwarded-For", "192.0.2.1", "X-Forwarded-For", "192.0.2.2",
			"X-Forwarded-Proto", "gopher", "X-Forwarded-Host", "forged.test", "Forwarded", "for=192.0.2.1")
		for name, want := range map[string]string{
			"Host": "a.test:1234", "X-Forwarded-For": "127.0.0.1", "X-Forwarded-Proto": scheme, "X-Forwarded-Host": "a.test:1234", "Forwarded": "",
		} {
			e.equal(name, strings.Join(r.Header.Values("Got-"+name), ","), want)
		}
	}
}

func testServerNames(e *env) {
	hosts := []*lb.Host{e.host("a.test", e.all("a")), e.host("*.w.test", e.all("w")), {Name: "none.w.test", Tenant: tenant, Rules: []*lb.Rule{e.all("a")}}}
	e.apply()
	e.expect("error", "https://a.test/")
	e.apply(hosts...)
	e.equal("certificate", e.expect("a", "https://a.test/").commonName(), "for a.test")
	e.equal("certificate", e.expect("w", "https://x.w.test/").commonName(), "for *.w.test")
	for _, name := range []string{"other.test", "two.labels.w.test", "none.w.test", "127.0.0.1"} {
		e.expect("error", "https://"+name+"/")
	}
	e.apply(append(hosts, e.host("", e.all("default")))...)
	e.equal("certificate", e.expect("default", "https://other.test/").commonName(), "for ")
	e.expect("error", "https://none.w.test/")
}

func testMisdirected(e *env) {
	e.apply(e.host("", e.all("default")), e.host("a.test", e.all("a")), e.host("*.w.test", e.all("w")), e.host("b.w.test", e.all("b")))
	backends := map[string]string{"other.test": "default", "x.y.w.test": "default", "a.test": "a", "x.w.test": "w", "y.w.test": "w", "b.w.test": "b"}
	for serverName, connected := range backends {
		for host, want := range backends {
			if want != connected {
				want = "421"
			}
			e.expect(want, "https://"+serverName+"/", "Host", host)
		}
	}
}

func testUpgradeToHTTP2Backend(e *env) {
	e.backend("both", lb.Backend{HTTP2: true, HTTP1Upgrades: true})
	e.apply(e.host("a.test", e.all("both", func(r *lb.Rule) { r.HTTP1Upgrades = true })))
	e.webSocket("http://a.test/")()
	e.equal("protocol of other requests", e.expect("both", "http://a.test/").Header.Get("Got-Proto"), "HTTP/2.0")
}

func testHTTP2(e *env) {
	e.apply(e.host("a.test", e.all("a")))
	body := strings.Repeat("0123456789abcdef", 1<<17)
	for http2, proto := range map[bool]string{false: "HTTP/1.1", true: "HTTP/2.0"} {
		r := send(e.client(http2), e.request(http.MethodPost, "https://a.test/", io.MultiReader(strings.NewReader(body))))
		check(e.T, r.err)
		e.equal("protocol", r.Proto, proto)
		e.equal("Host", r.Header.Get("Got-Host"), "a.test")
		e.equal("body", r.body, body)
	}
}

func testWebSocket(e *env) {
	e.apply(e.host("a.test", e.all("a")))
	e.webSocket("http://a.test/")()
	e.webSocket("https://a.test/")()
}

func testRedirect(e *env) {
	redirect := e.all("a", func(r *lb.Rule) { r.RedirectToHTTPS = true })
	c := e.config(e.host("a.test", e.rule(lb.PathPrefix, "/challenge", "solver"), redirect), e.host("*.w.test", redirect))
	c.Listeners = c.Listeners[:1]
	e.applyConfig(c)
	e.expect("solver", "http://a.test/challenge/x")
	e.equal("Location", e.expect("308", "http://a.test/x?q=1", "Host", "a.test:8080").Header.Get("Location"), "https://a.test/x?q=1")
	e.equal("Location", e.expect("308", "http://x.w.test/x").Header.Get("Location"), "https://x.w.test/x")
	location := e.expect("308", "http://x.w.test/x", "Host", "x.w.test:8080").Header.Get("Location")
	e.equal("Location", strings.Replace(location, ":443/", "/", 1), "https://x.w.test/x")
}

func testEndpoints(e *env) {
	first, second := e.backend("first", lb.Backend{}).Endpoints[0], e.backend("second", lb.Backend{}).Endpoints[0]
	dead := func(port uint16) netip.AddrPort { return netip.AddrPortFrom(e.plain.Bind.Addr(), port) }
	host := e.host("a.test", e.all("pool"))
	use := func(endpoints ...netip.AddrPort) {
		e.backends[backendID("pool")] = &layer7.Backend{Backend: lb.Backend{ConnectTimeout: timeout}, Endpoints: endpoints, MaxRequests: 100}
		e.apply(host)
	}
	use(first, second)
	seen := map[string]bool{}
	e.eventually("both endpoints to answer", func() bool {
		seen[e.get("http://a.test/").String()] = true
		return seen["first"] && seen["second"]
	})
	use(first, dead(1), dead(2))
	for range 12 {
		r := e.do(e.request(http.MethodPost, "http://a.test/", strings.NewReader("body")))
		e.equal("POST with dead endpoints", r.String()+" "+r.body, "first body")
	}
	use()
	e.expect("503", "http://a.test/")
	e.eventually("idle connections to close", func() bool { return e.connections.Load() == 0 })
}

func testMaxRequests(e *env) {
	e.backend("small", lb.Backend{}).MaxRequests = 2
	e.apply(e.host("a.test", e.all("small")), e.host("b.test", e.all("b")))
	e.stream("http://a.test")
	second := e.stream("https://a.test")
	e.expect("503", "http://a.test/")
	e.expect("b", "http://b.test/")
	second.Close()
	e.eventually("a request to succeed", func() bool { return e.get("http://a.test/").String() == "small" })
}

func testNodePort(e *env) {
	e.backend("nodes", lb.Backend{NodePort: true})
	e.apply(e.host("a.test", e.all("nodes")))
	// One client connection stays with one worker, and so with one pool of connections.
	client := e.client(false)
	peer := func() string {
		r := send(client, e.request(http.MethodGet, "http://a.test/", nil))
		check(e.T, r.err)
		return r.Header.Get("Got-Peer")
	}
	first := peer()
	e.eventually("a new connection to the backend", func() bool { return peer() != first })
}

func prefixes(texts ...string) (list []netip.Prefix) {
	for _, text := range texts {
		list = append(list, netip.MustParsePrefix(text))
	}
	return list
}

func testListenerSources(e *env) {
	host := e.host("a.test", e.all("a"))
	for _, allowed := range []bool{true, false, true} {
		sourceRange := "2001:db8::/32"
		if allowed {
			sourceRange = "127.0.0.1/32"
		}
		e.plain.Sources = prefixes("192.0.2.0/24", sourceRange)
		e.secure.Sources = e.plain.Sources
		e.apply(host)
		for _, url := range []string{"http://a.test/", "https://a.test/"} {
			for _, r := range []result{e.get(url, "X-Forwarded-For", "192.0.2.1"), e.get(url+"x", "Connection", "close")} {
				if got := r.String(); allowed && got != "a" || !allowed && got != "403" && got != "error" {
					e.Errorf("GET %s with sources %v: got %s", url, e.plain.Sources, got)
				}
			}
		}
	}
}

func testRuleSources(e *env) {
	from := func(ranges ...string) func(*lb.Rule) { return func(r *lb.Rule) { r.Sources = prefixes(ranges...) } }
	e.plain.Sources = prefixes("127.0.0.0/8")
	c := e.config(e.host("a.test",
		e.rule(lb.PathPrefix, "/in", "a", from("2001:db8::/32", "127.0.0.0/24")), e.rule(lb.PathPrefix, "/out", "a", from("192.0.2.0/24", "::/0")),
		e.rule(lb.PathPrefix, "/redirect", "a", from("192.0.2.0/24"), func(r *lb.Rule) { r.RedirectToHTTPS = true }), e.all("a")))
	c.Listeners = c.Listeners[:1]
	e.applyConfig(c)
	e.expect("a", "http://a.test/in")
	e.expect("a", "http://a.test/")
	e.expect("403", "http://a.test/out", "X-Forwarded-For", "192.0.2.1")
	e.expect("403", "http://a.test/out", "Connection", "Upgrade", "Upgrade", "websocket")
	e.expect("403", "http://a.test/redirect")
}

func testBodyLimit(e *env) {
	e.apply(e.host("a.test", e.rule(lb.PathPrefix, "/small", "a", func(r *lb.Rule) { r.MaxBodyBytes = 1000 }), e.all("a")))
	post := func(path string, size int, chunked bool) result {
		var body io.Reader = strings.NewReader(strings.Repeat("x", size))
		if chunked {
			body = io.MultiReader(body)
		}
		return e.do(e.request(http.MethodPost, "http://a.test"+path, body))
	}
	for _, chunked := range []bool{false, true} {
		e.equal(fmt.Sprint("at the limit, chunked: ", chunked), post("/small", 1000, chunked), "a")
		e.equal(fmt.Sprint("above the limit, chunked: ", chunked), post("/small", 1001, chunked), "413")
		e.equal(fmt.Sprint("without a limit, chunked: ", chunked), post("/", 1001, chunked), "a")
	}
	e.webSocket("http://a.test/small")()
}

func testIdleTimeout(e *env) {
	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) { r.IdleTimeout = 100 * time.Millisecond })))
	if got := e.get("http://a.test/hang").String(); got != "504" && got != "408" {
		e.Errorf("got %s, want a timeout", got)
	}
}

func testTLSBackend(e *env) {
	e.backend("secure", lb.Backend{TLS: true})
	e.apply(e.host("a.test", e.all("secure")))
	e.expect("secure", "http://a.test/")
}

func testGRPC(e *env) {
	for _, tls := range []bool{false, e.Features()&lb.FeatureTLSBackends != 0} {
		e.backend("grpc", lb.Backend{HTTP2: true, TLS: tls})
		e.apply(e.host("a.test", e.all("grpc")))
		in, out := io.Pipe()
		defer out.Close()
		response, err := e.client(true).RoundTrip(e.request(http.MethodPost, "https://a.test/stream", in, "Content-Type", "application/grpc", "Te", "trailers"))
		check(e.T, err)
		defer response.Body.Close()
		e.equal("protocol and TE", response.Header.Get("Got-Proto")+" "+response.Header.Get("Got-Te"), "HTTP/2.0 trailers")
		for range 2 {
			fmt.Fprint(out, "ping")
			_, err = io.ReadFull(response.Body, make([]byte, 4))
			check(e.T, err)
		}
		out.Close()
		_, err = io.ReadAll(response.Body)
		check(e.T, err)
		e.equal("trailer", response.Trailer.Get("Grpc-Status"), "0")
	}
}

func testRegex(e *env) {
	e.apply(e.host("a.test", e.rule(lb.PathRegex, `/v\d+|(?i)/old/.*`, "a")))
	for path, want := range map[string]string{"/v1": "a", "/v12?q=1": "a", "/OLD/x": "a", "/v1/x": "404", "/x/v1": "404"} {
		e.expect(want, "http://a.test"+path)
	}
}

func testRewrite(e *env) {
	to := func(path string) func(*lb.Rule) { return func(r *lb.Rule) { r.RewritePath = path } }
	e.apply(e.host("a.test", e.rule(lb.PathRegex, `/app(/|$)(.*)`, "a", to("/new/$2$3")), e.rule(lb.PathPrefix, "/fixed", "a", to("/$1"))))
	for path, want := range map[string]string{"/app/x/y?q=1": "/new/x/y?q=1", "/app": "/new/", "/fixed/x?q=1": "/$1?q=1"} {
		e.equal("URI for "+path, e.expect("a", "http://a.test"+path).Header.Get("Got-Uri"), want)
	}
}

func testHeaders(e *env) {
	with := func(headers ...lb.HeaderMatch) func(*lb.Rule) { return func(r *lb.Rule) { r.Headers = headers } }
	e.apply(e.host("a.test", e.all("both", with(lb.HeaderMatch{Name: "x-a", Value: "1."}, lb.HeaderMatch{Name: "x-b", Value: "[0-9]+", Regex: true})), e.all("other")))
	e.expect("both", "http://a.test/", "X-A", "1.", "X-B", "23")
	e.expect("other", "http://a.test/", "X-A", "1x", "X-B", "23")
	e.expect("other", "http://a.test/", "X-A", "1.", "X-B", "23x")
	e.expect("other", "http://a.test/", "X-A", "1.")
}

func testPercent(e *env) {
	e.apply(e.host("a.test", e.all("canary", func(r *lb.Rule) { r.Percent = 25 }), e.all("stable")))
	client, counts := e.client(false), map[string]int{}
	for range 400 {
		counts[send(client, e.request(http.MethodGet, "http://a.test/", nil)).String()]++
	}
	// The bounds are about seven standard deviations from the mean.
	if counts["canary"] < 40 || counts["canary"] > 160 || counts["canary"]+counts["stable"] != 400 {
		e.Errorf("got %v, want about 100 for the canary", counts)
	}
}

func testCORS(e *env) {
	cors := &lb.CORS{
		AllowOrigins: []string{"https://app.test", "https://*.w.test"}, AllowMethods: "GET, PUT", AllowHeaders: "X-A", ExposeHeaders: "X-B",
		AllowCredentials: true, MaxAge: time.Minute,
	}
	e.apply(e.host("a.test", e.rule(lb.PathPrefix, "/any", "a", func(r *lb.Rule) { r.CORS = &lb.CORS{AllowOrigins: []string{"*"}} }),
		e.rule(lb.PathPrefix, "/off", "a"), e.all("a", func(r *lb.Rule) { r.CORS = cors })))
	allows := func(path, origin string) bool {
		return e.expect("a", "http://a.test"+path, "Origin", origin).Header.Get("Access-Control-Allow-Origin") != ""
	}
	for origin, want := range map[string]bool{"https://app.test": true, "https://x.w.test": true, "https://x.y.w.test": false, "https://x.wxtest": false} {
		e.equal("allows "+origin, allows("/", origin), want)
	}
	e.equal("Vary", e.expect("a", "http://a.test/any").Header.Get("Vary"), "Origin")
	e.equal("allows any origin", allows("/any", "https://other.test"), true)
	e.equal("allows an origin without CORS", allows("/off", "https://app.test"), false)
	e.equal("exposed headers", e.expect("a", "http://a.test/", "Origin", "https://app.test").Header.Get("Access-Control-Expose-Headers"), "X-B")
	r := e.do(e.request(http.MethodOptions, "http://a.test/", nil, "Origin", "https://app.test", "Access-Control-Request-Method", "PUT"))
	check(e.T, r.err)
	for name, want := range map[string]string{"Allow-Methods": "GET, PUT", "Allow-Headers": "X-A", "Allow-Credentials": "true", "Max-Age": "60"} {
		e.equal(name, r.Header.Get("Access-Control-"+name), want)
	}
}

func testPassthrough(e *env) {
	e.backend("through", lb.Backend{TLS: true})
	hosts := []*lb.Host{{Name: "p.test", Tenant: tenant, Passthrough: []lb.Share{{Backend: backendID("through"), Weight: 1}}}, e.host("", e.all("default"))}
	e.apply(hosts...)
	e.equal("certificate", e.expect("through", "https://p.test/").commonName(), "backend through")
	e.expect("default", "https://other.test/")
	e.expect("421", "https://other.test/", "Host", "p.test")
	e.secure.Sources = prefixes("192.0.2.0/24")
	e.apply(hosts...)
	e.expect("error", "https://p.test/")
}

func testAccessLog(e *env) {
	e.apply(e.host("a.test", e.all("a")))
	e.expect("a", "http://a.test/logged?token=private")
	e.eventually("the request to be logged", func() bool {
		text, _ := os.ReadFile(e.accessLog)
		return strings.Contains(string(text), `"path":"/logged"`)
	})
}

func testMetrics(e *env) {
	var rules []*lb.Rule
	for _, name := range []string{"a", "b"} {
		id := lb.BackendID{Tenant: "green", Pool: lb.PoolID(name)}
		e.backends[id] = e.backend(name, lb.Backend{})
		rules = append(rules, &lb.Rule{Tenant: id.Tenant, Route: name, Match: lb.Match{PathType: lb.PathPrefix, Path: "/" + name}, Backend: id})
	}
	e.apply(&lb.Host{Name: "a.test", Tenant: "green", Rules: rules})
	e.expect("a", "http://a.test/a")
	e.expect("b", "http://a.test/b")
	e.eventually("two requests to be counted", func() bool {
		families, err := e.metrics.Gather()
		check(e.T, err)
		for _, family := range families {
			for _, m := range family.Metric {
				if family.GetName() == "fairlead_proxy_http_requests_total" && m.Label[0].GetValue() == "2xx" && m.Label[1].GetValue() == "green" {
					return m.Counter.GetValue() == 2
				}
			}
		}
		return false
	})
}
