package access

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// publishEquallyLimited publishes two Routes that each admit one request at a time.
func (f *fixture) publishEquallyLimited(loginMatch, siteMatch lb.Match) (login, site Limits) {
	limits := &lb.ClientLimits{ConcurrentRequests: 1}
	rules := []lb.Rule{
		{Tenant: blue, Route: "login", Match: loginMatch, ClientLimits: limits},
		{Tenant: blue, Route: "site", Match: siteMatch, ClientLimits: limits},
	}
	f.publish(rules...)
	f.checker.Update(f.config)
	return LimitsOf(&rules[0]), LimitsOf(&rules[1])
}

// admit takes a method and a URI, separated by a space.
func (f *fixture) admit(limits Limits, line string) (done func(), ok bool) {
	r := newRequest()
	r.Method, r.URI, _ = strings.Cut(line, " ")
	return f.checker.Admit(f.Context(), limits, r, time.Now())
}

func TestOtherSpellingCountsTowardTheLimitsOfItsPath(t *testing.T) {
	all, prefix := prefixMatch("/"), prefixMatch("/login")
	onlyGet := lb.Match{PathType: lb.PathExact, Path: "/login", Method: "GET"}
	for _, c := range []struct {
		login, site lb.Match
		request     string
		counts      bool
	}{
		{prefix, all, "GET /LOGIN?a", true},
		{prefix, all, "GET /login;x", true},
		{prefix, all, "GET /%2Flogin%5Ca", true},
		{prefix, all, "GET /Logins", false},
		{prefix, all, "GET /Docs/Login", false},
		{prefix, all, "GET /?/LOGIN", false},
		{prefix, prefixMatch("/login/help"), "GET /login/help/FAQ;x", false},
		{prefix, regexMatch(`/login.*\.css`), "GET /login/a;.css", true},
		{prefix, regexMatch(`/login.*\.css`), "GET /login/A.css", false},
		{prefixMatch("/Login"), all, "GET /login", true},
		{onlyGet, all, "GET /login/", true},
		{onlyGet, all, "HEAD /login", true},
		{onlyGet, all, "POST /LOGIN", false},
		{regexMatch(`/v\d/(login|signin)`), all, "GET /V1;x/signin", true},
		{regexMatch(`(?i)/login/.*`), all, "GET /login", true},
		{regexMatch(`(?i)/.*`), prefixMatch("/docs"), "GET /docs/FAQ", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			login, site := f.publishEquallyLimited(c.login, c.site)
			name := c.request + " beside " + c.login.Path

			done, ok := f.admit(site, c.request)
			if !ok {
				t.Fatalf("%s: the first request was refused", name)
			}
			done()
			f.equal(name+": requests of the other Route", f.admitted(login, clientAddress, time.Now()), 1)

			done, ok = f.admit(site, c.request)
			f.equal(name+": refused", !ok, c.counts)
			if ok {
				done()
			}
			f.equal(name+": requests of its own Route", f.admitted(site, clientAddress, time.Now()), 1)
		})
	}
}

func TestExhaustedBudgetAffectsOnlySimilarPaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		login, site := f.publishEquallyLimited(prefixMatch("/login"), prefixMatch("/"))
		f.checker.tenant(blue).matching.turn <- struct{}{}

		start := time.Now()
		for _, request := range []string{"GET /docs/login", "GET /Docs/FAQ;x"} {
			done, ok := f.admit(site, request)
			if !ok {
				t.Fatalf("%s was refused", request)
			}
			done()
		}
		f.equal("delay", time.Since(start), time.Duration(0))

		_, ok := f.admit(site, "GET /LOGIN")
		f.equal("another spelling is admitted", ok, true)
		f.equal("requests during it", f.admitted(login, clientAddress, time.Now()), 0)
	})
}
