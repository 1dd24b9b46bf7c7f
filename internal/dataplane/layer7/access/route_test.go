package access

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

var otherBackend = lb.BackendID{Tenant: blue, Pool: "other"}

func prefixMatch(path string) lb.Match { return lb.Match{PathType: lb.PathPrefix, Path: path} }

func regexMatch(path string) lb.Match { return lb.Match{PathType: lb.PathRegex, Path: path} }

// publish gives the last listener the host shop.test, with rules of the tenant blue.
func (f *fixture) publish(rules ...lb.Rule) {
	host := &lb.Host{Name: "shop.test", Tenant: blue}
	for _, rule := range rules {
		rule.Tenant = blue
		host.Rules = append(host.Rules, &rule)
	}
	f.config.Listeners[len(f.config.Listeners)-1].Hosts = []*lb.Host{host}
}

func newQuestion() *http.Request {
	return httptest.NewRequest(http.MethodGet, "http://shop.test/oauth2/auth?a=1", nil)
}

func (f *fixture) route(question *http.Request) (lb.BackendID, error) {
	return f.newCheck(lb.ExternalAuth{}, newRequest()).route(question)
}

func TestAuthenticatorIsBehindTheFirstRuleForAllRequestsToItsPath(t *testing.T) {
	condition := []lb.HeaderMatch{{Name: "a", Value: "1"}}
	for name, c := range map[string]struct {
		match lb.Match
		want  lb.BackendID
	}{
		"prefix":             {prefixMatch("/oauth2"), authBackend},
		"part of a segment":  {prefixMatch("/oauth"), otherBackend},
		"exact path":         {lb.Match{PathType: lb.PathExact, Path: "/oauth2/auth"}, authBackend},
		"exact parent":       {lb.Match{PathType: lb.PathExact, Path: "/oauth2"}, otherBackend},
		"expression":         {regexMatch(`/oauth\d/.*`), authBackend},
		"partial expression": {regexMatch(`/oauth2|/auth`), otherBackend},
		"method":             {lb.Match{PathType: lb.PathPrefix, Path: "/", Method: http.MethodGet}, otherBackend},
		"header":             {lb.Match{PathType: lb.PathPrefix, Path: "/", Headers: condition}, otherBackend},
		"query":              {lb.Match{PathType: lb.PathPrefix, Path: "/", Query: condition}, otherBackend},
		"percentage":         {lb.Match{PathType: lb.PathPrefix, Path: "/", Percent: 1}, otherBackend},
		"canary":             {lb.Match{PathType: lb.PathPrefix, Path: "/", Canary: true}, otherBackend},
	} {
		f := newFixture(t)
		f.publish(lb.Rule{Match: c.match, Backend: authBackend}, lb.Rule{Match: prefixMatch("/"), Backend: otherBackend})
		got, err := f.route(newQuestion())
		f.equal(name+": error", err, nil)
		f.equal(name, got, c.want)
	}
}

func TestAuthenticatorIsFoundOnlyOnTheSameLoadBalancer(t *testing.T) {
	for name, c := range map[string]struct {
		listener lb.FrontendID
		want     error
	}{
		"other port":          {lb.FrontendID{Tenant: blue, Port: 80}, nil},
		"other load balancer": {lb.FrontendID{Tenant: blue, LoadBalancer: "internal"}, errNoRule},
		"other tenant":        {lb.FrontendID{Tenant: green}, errNoRule},
	} {
		f := newFixture(t)
		f.config.Listeners = append(f.config.Listeners, &layer7.Listener{ID: c.listener})
		f.publish(lb.Rule{Match: prefixMatch("/"), Backend: authBackend})
		_, err := f.route(newQuestion())
		f.equal(name, err, c.want)
	}
}

func TestMissingRuleIsReportedAsTheCause(t *testing.T) {
	f := newFixture(t)
	_, err := f.newCheck(lb.ExternalAuth{}, newRequest()).send(newQuestion(), nil)
	f.equal("error", err, errNoRule)
}

func TestAuthenticatorIsTheHeaviestOfWeightedBackends(t *testing.T) {
	f := newFixture(t)
	split := []lb.Share{{Backend: otherBackend, Weight: 1}, {Backend: authBackend, Weight: 9}}
	f.publish(lb.Rule{Match: prefixMatch("/"), Split: split})
	got, err := f.route(newQuestion())
	f.must(err)
	f.equal("backend", got, authBackend)
}

func TestAuthenticatorsRuleRewritesTheQuestion(t *testing.T) {
	prefix, groups := prefixMatch("/oauth2"), regexMatch("/(.*)/(.*)")
	for name, c := range map[string]struct {
		rule lb.Rule
		want string
	}{
		"no rewrite":     {lb.Rule{Match: groups}, "shop.test/oauth2/auth?a=1"},
		"hostname":       {lb.Rule{Match: prefix, RewriteHostname: "sso.test"}, "sso.test/oauth2/auth?a=1"},
		"prefix":         {lb.Rule{Match: prefix, RewritePrefix: "/v2"}, "shop.test/v2/auth?a=1"},
		"removed prefix": {lb.Rule{Match: prefixMatch("/oauth2/auth"), RewritePrefix: "/"}, "shop.test/?a=1"},
		"literal path":   {lb.Rule{Match: prefix, RewritePath: "/v$1"}, "shop.test/v$1?a=1"},
		"groups":         {lb.Rule{Match: groups, RewritePath: "/$2/$1"}, "shop.test/auth/oauth2?a=1"},
		"missing group":  {lb.Rule{Match: groups, RewritePath: "/v$3"}, "shop.test/v?a=1"},
	} {
		f := newFixture(t)
		c.rule.Backend = authBackend
		f.publish(c.rule)

		question := newQuestion()
		_, err := f.route(question)
		f.equal(name+": error", err, nil)
		f.equal(name, question.Host+question.URL.RequestURI(), c.want)
	}
}

func TestUnusableRuleDoesNotPassTheQuestionToTheNext(t *testing.T) {
	for name, rule := range map[string]lb.Rule{
		"invalid expression":       {Match: regexMatch("/["), Backend: authBackend},
		"rewrite to a dot segment": {Match: prefixMatch("/oauth2"), RewritePrefix: "/..", Backend: authBackend},
		"no backend":               {Match: prefixMatch("/oauth2")},
	} {
		f := newFixture(t)
		f.publish(rule, lb.Rule{Match: prefixMatch("/"), Backend: otherBackend})
		if got, err := f.route(newQuestion()); err == nil {
			t.Errorf("%s: got %v, want an error", name, got)
		}
	}
}

func TestMatchingGivesUpWhileItsBudgetIsUnavailable(t *testing.T) {
	for name, occupy := range map[string]func(*timeBudget){
		"in use":  func(b *timeBudget) { b.turn <- struct{}{} },
		"in debt": func(b *timeBudget) { b.notBefore = time.Now().Add(time.Hour) },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			f.publish(lb.Rule{Match: regexMatch("/.*"), Backend: authBackend})
			occupy(&f.checker.tenant(blue).matching)

			start := time.Now()
			_, err := f.route(newQuestion())
			f.equal(name, err, errMatchingBudget)
			f.equal(name+": waited", time.Since(start), maxBudgetWait)
		})
	}
}

func TestExpressionIsCompiledOnce(t *testing.T) {
	f := newFixture(t)
	f.publish(lb.Rule{Match: regexMatch("/.*"), Backend: authBackend})
	expressions := &f.checker.tenant(blue).expressions

	_, err := f.route(newQuestion())
	f.must(err)
	first, known := expressions.get("/.*")
	_, err = f.route(newQuestion())
	f.must(err)
	second, _ := expressions.get("/.*")
	f.equal("reused", known && first == second, true)
}
