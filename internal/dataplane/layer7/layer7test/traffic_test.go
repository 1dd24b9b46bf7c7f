//go:build e2e

package layer7test

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/test/framework/poll"
)

func reportsTraffic(d *dataplane) bool {
	_, ok := d.Server.(telemetry.CounterReader)
	return ok
}

func inRoute(name string) func(*lb.Rule) { return func(r *lb.Rule) { r.Route = name } }

// counters returns the sum of a Route's samples.
func (e *env) counters(route string) (sum telemetry.Counters) {
	e.Helper()
	samples, err := e.Server.(telemetry.CounterReader).ReadCounters(e.Context())
	check(e.T, err)
	for _, sample := range samples {
		if sample.Object == layer7.RouteRef(tenant, route) {
			sum = sum.Add(sample.Counters)
		}
	}
	return sum
}

// awaitRequests waits until a Route has these requests, and a latency for each.
func (e *env) awaitRequests(route string, want [5]uint64) (c telemetry.Counters) {
	e.Helper()
	poll.Eventually(e.T, timeout, fmt.Sprint("the requests ", want), func(context.Context) error {
		c = e.counters(route)
		if c.Requests != want || total(c.Latency[:]) != total(want[:]) {
			return fmt.Errorf("got %+v", c)
		}
		return nil
	})
	return c
}

func total(counts []uint64) (sum uint64) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

func testCounters(e *env) {
	const route = "shop.v1"
	e.backend("idle", lb.Backend{}).Endpoints = nil
	host := e.host("a.test",
		e.rule(lb.PathPrefix, "/ok", "a", inRoute(route)),
		e.rule(lb.PathPrefix, "/idle", "idle", inRoute(route)),
		e.rule(lb.PathPrefix, "/moved", "a", inRoute(route), func(r *lb.Rule) { r.RedirectToHTTPS = true }),
		e.rule(lb.PathPrefix, "/denied", "a", inRoute(route), func(r *lb.Rule) { r.Sources = prefixes("192.0.2.0/24") }),
		e.rule(lb.PathPrefix, "/other", "other"))
	host.PrimaryRoute = route
	e.apply(host)

	for path, want := range map[string]string{"/ok": "a", "/idle": "503", "/moved": "308", "/denied": "403", "/": "404", "/other": "other"} {
		e.expect(want, "http://a.test"+path)
	}
	const size = 100_000
	e.equal("upload", send(e.client(true), e.request(http.MethodPost, "https://a.test/ok", strings.NewReader(strings.Repeat("x", size)))), "a")
	c := e.awaitRequests(route, [5]uint64{0, 2, 1, 2, 1})
	e.equal("backend errors", c.BackendErrors, 1)
	e.equal("bodies received and sent", []uint64{c.ReceivedBytes / size, c.SentBytes / size}, "[1 1]")
	e.equal("has a sum of latencies", c.LatencyMicroseconds > 0, true)

	// An edit keeps the counters, and so does a restart of the proxy.
	edited := e.host("b.test", e.all("a", inRoute(route)))
	requestDuringRestart := func() {
		e.apply(edited)
		if e.restart != nil {
			e.restart()
		}
		e.expect("a", "https://b.test/")
		e.apply(edited)
	}
	requestDuringRestart()
	e.awaitRequests(route, [5]uint64{0, 3, 1, 2, 1})

	e.apply()
	e.equal("counters of a removed Route", e.counters(route), telemetry.Counters{})
	requestDuringRestart()
	e.awaitRequests(route, [5]uint64{0, 1})
}

func testPassthroughCounters(e *env) {
	e.backend("up.v1", lb.Backend{TLS: true})
	e.backend("down", lb.Backend{}).Endpoints = closedPort()
	host := func(name string) *lb.Host {
		shares := []lb.Share{{Backend: backendID(name), Weight: 1}}
		return &lb.Host{Name: name + ".test", Tenant: tenant, Passthrough: shares, PassthroughRoute: name}
	}
	e.apply(host("up.v1"), host("down"))

	e.stream("https://up.v1.test")
	e.expect("error", "https://down.test/")
	e.eventually("an open connection and its bytes to be counted", func() bool {
		c := e.counters("up.v1")
		return c.Connections == 1 && c.Rejections == 0 && c.ReceivedBytes > 0 && c.SentBytes > 0
	})
	e.eventually("a rejection to be counted", func() bool {
		c := e.counters("down")
		return c.Connections == 1 && c.Rejections == 1
	})
}

func closedPort() []netip.AddrPort { return []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:1")} }

// logSink holds the last entry for each host and path.
type logSink struct{ entries sync.Map }

func (s *logSink) Log(_ lb.ObjectRef, entry telemetry.LogEntry) {
	s.entries.Store(entry.Host+entry.Path, entry)
}

func (*logSink) Dropped(lb.ObjectRef, int) {}

func (s *logSink) has(url string) bool {
	_, ok := s.entries.Load(url)
	return ok
}

func (e *env) listen(route string) *logSink {
	sink := &logSink{}
	source := e.Server.(telemetry.LogSource)
	check(e.T, source.SetLogged([]lb.ObjectRef{layer7.RouteRef(tenant, route)}, sink))
	e.Cleanup(func() { check(e.T, source.SetLogged(nil, nil)) })
	return sink
}

func (e *env) awaitEntry(sink *logSink, url string) telemetry.LogEntry {
	e.Helper()
	e.eventually(fmt.Sprintf("a log entry for %.60s", url), func() bool { return sink.has(url) })
	entry, _ := sink.entries.Load(url)
	return entry.(telemetry.LogEntry)
}

func testLiveLogs(e *env) {
	rule := e.rule(lb.PathPrefix, "/shop", "a")
	if e.Features().Has(lb.FeatureRewrite) {
		rule.RewritePrefix = "/inner"
		rule.RewriteHostname = "inner.test"
	}
	e.apply(e.host("a.test", rule, e.all("other")))
	ping := e.webSocket("https://a.test/shop/socket")

	sink := e.listen("a")
	for _, scheme := range []string{"http", "https"} {
		e.eventually("logging to start", func() bool {
			e.expect("other", scheme+"://a.test/other")
			e.expect("a", scheme+"://a.test/shop/"+scheme)
			return sink.has("a.test/shop/" + scheme)
		})
	}
	ping()

	response := e.do(e.request("PURGE", "https://a.test/shop/cart?token=private", strings.NewReader("body")))
	check(e.T, response.err)
	got := e.awaitEntry(sink, "a.test/shop/cart")
	e.equal("has a time and a duration", got.Time.Unix() > 0 && got.DurationSeconds > 0, true)
	e.equal("entry", got, telemetry.LogEntry{
		Time:            got.Time,
		Client:          "127.0.0.1",
		Method:          "PURGE",
		Host:            "a.test",
		Path:            "/shop/cart",
		Status:          http.StatusOK,
		DurationSeconds: got.DurationSeconds,
		ReceivedBytes:   4,
		SentBytes:       4,
		Target:          e.backends[backendID("a")].Endpoints[0].String(),
		RequestID:       response.Header.Get("Got-X-Request-Id"),
	})
	e.equal("another Route is logged", sink.has("a.test/other"), false)

	// Invalid UTF-8 must neither hide a request nor break the stream that all tenants share.
	binary := []string{"User-Agent", "\xff", "Referer", "\xff", "X-Request-Id", "\xff", "X-Forwarded-For", "\xff"}
	e.equal("response", send(e.client(true), e.request(http.MethodGet, "https://a.test/shop/binary?\xff", nil, binary...)), "a")
	e.awaitEntry(sink, "a.test/shop/binary")
}

// reasonCase is a rule, and a request that the proxy answers itself.
type reasonCase struct {
	reason  string
	status  int
	needs   lb.Features
	change  func(*lb.Rule)
	method  string
	path    string
	headers []string
}

func reasonCases() []reasonCase {
	to := func(backend string) func(*lb.Rule) { return func(r *lb.Rule) { r.Backend = backendID(backend) } }
	authenticatedBy := func(backend string) func(*lb.Rule) {
		return func(r *lb.Rule) { r.ExternalAuth = &lb.ExternalAuth{Backend: backendID(backend)} }
	}
	asGRPC := []string{"Content-Type", "application/grpc"}
	return []reasonCase{
		{reason: layer7.ReasonNoHealthyBackend, status: 503, method: http.MethodPost, headers: asGRPC, change: to("idle")},
		{reason: "", status: 403, change: to("forbidding")},
		{reason: layer7.ReasonNoHealthyBackend, status: 503, change: to("idle")},
		{reason: layer7.ReasonConnectionRefused, status: 502, change: to("closed")},
		{reason: layer7.ReasonBackendTLS, status: 502, needs: lb.FeatureVerifyBackends, change: to("plain")},
		{reason: layer7.ReasonNoBackend, status: 503, change: func(r *lb.Rule) { r.Backend = lb.BackendID{} }},
		{reason: layer7.ReasonNoRule, status: 404, change: func(r *lb.Rule) { r.Path = "/other" }},
		{reason: layer7.ReasonPathTooLong, status: 414, path: strings.Repeat("x", lb.MaxPathBytes), change: to("a")},
		{reason: layer7.ReasonHTTPSRedirect, status: 308, change: func(r *lb.Rule) { r.RedirectToHTTPS = true }},
		{reason: layer7.ReasonBodyTooLarge, status: 413, change: func(r *lb.Rule) { r.MaxBodyBytes = 1 }},
		{reason: layer7.ReasonAllowList, status: 403, change: func(r *lb.Rule) { r.Sources = prefixes("192.0.2.0/24") }},
		{reason: layer7.ReasonDenyList, status: 403, needs: lb.FeatureDeniedSources,
			change: func(r *lb.Rule) { r.DeniedSources = prefixes("127.0.0.0/8") }},
		{reason: layer7.ReasonNoPassword, status: 401, needs: lb.FeatureAuthentication, change: withPassword},
		{reason: layer7.ReasonWrongPassword, status: 401, needs: lb.FeatureAuthentication, change: withPassword,
			headers: []string{"Authorization", basicCredentials("ann:wrong")}},
		{reason: layer7.ReasonAuthenticatorDenied, status: 403, needs: lb.FeatureAuthentication, change: authenticatedBy("forbidding")},
		{reason: layer7.ReasonAuthenticatorFailed, status: 500, needs: lb.FeatureAuthentication, change: authenticatedBy("closed")},
		{reason: layer7.ReasonTimeout, status: 504, needs: lb.FeatureTimeout, path: "hang",
			change: func(r *lb.Rule) { r.Timeout = 50 * time.Millisecond }},
		{reason: layer7.ReasonUnsafePath, status: 400, needs: lb.FeatureRewrite, path: "..%2Fx",
			change: func(r *lb.Rule) { r.RewritePrefix = "/inner" }},
		{reason: layer7.ReasonPreflight, status: 200, needs: lb.FeatureCORS, method: http.MethodOptions,
			headers: []string{"Origin", "https://b.test", "Access-Control-Request-Method", "PUT"},
			change:  func(r *lb.Rule) { r.CORS = &lb.CORS{AllowOrigins: []string{"*"}} }},
		{reason: layer7.ReasonFixedResponse, status: 404, needs: lb.FeatureResponses, change: func(r *lb.Rule) {
			r.Backend = lb.BackendID{}
			r.Response = &lb.Response{Status: 404}
		}},
		{reason: layer7.ReasonNoHealthyBackend, status: 503, needs: lb.FeatureErrorPages, change: func(r *lb.Rule) {
			r.Backend = backendID("idle")
			withErrorPages(r)
		}},
		{reason: layer7.ReasonErrorPage, status: 403, needs: lb.FeatureErrorPages, change: func(r *lb.Rule) {
			r.Backend = backendID("forbidding")
			withErrorPages(r)
		}},
	}
}

func testReasons(e *env) {
	const route = "explained"
	e.backend("pages", lb.Backend{})
	e.backend("idle", lb.Backend{}).Endpoints = nil
	e.backend("closed", lb.Backend{}).Endpoints = closedPort()
	e.backend("plain", lb.Backend{}).TLS = true
	e.answerWith("forbidding", lb.Backend{}, http.StatusForbidden)

	cases := map[string]reasonCase{}
	var hosts []*lb.Host
	for i, c := range reasonCases() {
		if e.Features()&c.needs == c.needs {
			host := e.host(fmt.Sprintf("case-%d.test", i), e.all("a", inRoute(route), c.change))
			host.PrimaryRoute = route
			hosts = append(hosts, host)
			cases[host.Name+"/"+c.path] = c
		}
	}
	sink := e.listen(route)
	e.applyConfig(e.configWithUsers(hosts...))

	var requests [5]uint64
	for url, c := range cases {
		e.do(e.request(c.method, "http://"+url, strings.NewReader("body"), c.headers...))
		requests[c.status/100-1]++
	}
	for url, c := range cases {
		got := e.awaitEntry(sink, url)
		e.equal(got.Host, fmt.Sprint(got.Status, " ", got.Reason), fmt.Sprint(c.status, " ", c.reason))
	}
	e.awaitRequests(route, requests)

	checkReasonsOfBusyRoute(e, sink, route)
	checkFailuresWithoutStatus(e)
}

// checkFailuresWithoutStatus covers the failures whose client gets no HTTP error status.
func checkFailuresWithoutStatus(e *env) {
	const route = "unanswered"
	host := e.host("a.test", e.rule(lb.PathPrefix, "/hang", "a", inRoute(route)))
	host.PrimaryRoute = route
	sink := e.listen(route)
	e.apply(host)

	impatient, cancel := context.WithTimeout(e.Context(), time.Second)
	defer cancel()
	e.equal("response", e.do(e.request(http.MethodGet, "http://a.test/hang", nil).WithContext(impatient)), "error")
	got := e.awaitEntry(sink, "a.test/hang")
	e.equal("abandoned request", fmt.Sprint(got.Status, " ", got.Reason), "499 "+layer7.ReasonClientLeft)
	e.awaitRequests(route, [5]uint64{0, 0, 0, 1})

	e.do(e.request(http.MethodPost, "http://a.test/Cart/Add", nil, "Content-Type", "application/grpc"))
	got = e.awaitEntry(sink, "a.test/Cart/Add")
	e.equal("unknown gRPC method", fmt.Sprint(got.Status, " ", got.Reason), "404 "+layer7.ReasonNoRule)
}

func checkReasonsOfBusyRoute(e *env, sink *logSink, route string) {
	e.backend("busy", lb.Backend{}).MaxRequests = 1
	e.apply(e.host("busy.test", e.all("busy", inRoute(route))))
	stream := e.stream("http://busy.test")
	e.expect("503", "http://busy.test/")
	stream.Close()
	e.equal("reason", e.awaitEntry(sink, "busy.test/").Reason, layer7.ReasonTenantLimit)
	e.equal("reason", e.awaitEntry(sink, "busy.test/ticks").Reason, layer7.ReasonClientLeft)

	if e.Features().Has(lb.FeatureClientLimits) {
		oneRequest := func(r *lb.Rule) { r.ClientLimits = &lb.ClientLimits{ConcurrentRequests: 1} }
		e.apply(e.host("limited.test", e.all("a", inRoute(route), oneRequest)))
		e.stream("http://limited.test")
		e.expect("503", "http://limited.test/")
		e.equal("reason", e.awaitEntry(sink, "limited.test/").Reason, layer7.ReasonClientLimit)
	}
}
