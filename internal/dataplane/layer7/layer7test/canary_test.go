//go:build e2e

package layer7test

import (
	"net/http"

	"fairlead.dev/fairlead/internal/model/lb"
)

func asCanary(r *lb.Rule) { r.Canary = true }

// applyMerged serves the rules on a.test after merging them as the proxy does.
func (e *env) applyMerged(rules ...*lb.Rule) {
	e.Helper()
	route := &lb.Route{Hosts: []lb.VirtualHost{{Name: "a.test", Rules: rules}}}
	port := lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }}
	merged := lb.MergeHosts([]lb.Attachment{{Tenant: tenant, Route: route}}, port)
	e.apply(e.host("a.test", merged[0].Rules...))
}

func testCanaryTraffic(e *env) {
	// A weight of 100 needs no feature.
	e.applyMerged(e.all("replaced"), e.all("replacement", asCanary))
	e.expect("replacement", "http://a.test/")
	e.awaitRequests("replacement", [5]uint64{0, 1})
	e.awaitRequests("replaced", [5]uint64{})

	if e.Features().Has(lb.FeaturePercent | lb.FeatureHeaderMatches | lb.FeatureErrorPages) {
		checkDividedTraffic(e)
	}
}

func checkDividedTraffic(e *env) {
	const main, canary = "current", "candidate"
	when := func(header, value string) func(*lb.Rule) {
		return func(r *lb.Rule) { r.Headers = []lb.HeaderMatch{{Name: header, Value: value}} }
	}
	toMain := func(r *lb.Rule) {
		r.Route = canary
		r.ToMain = true
	}
	e.answerWith("failing", lb.Backend{}, http.StatusServiceUnavailable)
	e.answerWith(main+"-pages", lb.Backend{}, http.StatusServiceUnavailable)
	e.answerWith(canary+"-pages", lb.Backend{}, http.StatusServiceUnavailable)
	rules := []*lb.Rule{
		e.all(main),
		e.all(canary, asCanary, when("x-canary", "always")),
		e.all(main, asCanary, toMain, when("x-canary", "never")),
		e.all(canary, asCanary, when("cookie", "canary=always")),
		e.all(main, asCanary, toMain, when("cookie", "canary=never")),
		e.all("failing", asCanary, toMain, when("cookie", "session=failing")),
		e.all(canary, asCanary, func(r *lb.Rule) { r.Percent = 50 }),
	}
	for _, rule := range rules {
		rule.ErrorPages = &lb.ErrorPages{Backend: backendID(rule.Route + "-pages"), Statuses: []int{http.StatusServiceUnavailable}}
	}
	canaryLog := e.listen(canary)
	e.applyMerged(rules...)

	e.expect(main, "http://a.test/private", "X-Canary", "never")
	e.expect(main, "http://a.test/private", "Cookie", "canary=never")
	e.expect("503", "http://a.test/private", "Cookie", "session=failing")
	e.expect(canary, "http://a.test/header", "X-Canary", "always")
	e.expect(canary, "http://a.test/cookie", "Cookie", "canary=always")
	byWeight := map[string]uint64{}
	for range 40 {
		byWeight[e.get("http://a.test/").String()]++
	}

	e.awaitRequests(main, [5]uint64{0, 2 + byWeight[main], 0, 0, 1})
	e.awaitRequests(canary, [5]uint64{0, 2 + byWeight[canary]})
	e.awaitEntry(canaryLog, "a.test/header")
	e.awaitEntry(canaryLog, "a.test/cookie")
	e.equal("the canary's log has requests of the main Route", canaryLog.has("a.test/private"), false)

	mainLog := e.listen(main)
	e.eventually("the main Route's log to have its request", func() bool {
		e.expect(main, "http://a.test/private", "X-Canary", "never")
		return mainLog.has("a.test/private")
	})
}
