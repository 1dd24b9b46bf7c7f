package lb_test

import (
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRequestsThatCanaryLeavesBelongToMainRoute(t *testing.T) {
	withPages := func(route, prefix string) *lb.Rule {
		rule := openRule(route, prefix)
		rule.ErrorPages = &lb.ErrorPages{Backend: rule.Backend}
		return rule
	}
	never := withPages("canary", "/cart")
	never.Canary = true
	never.ToMain = true
	conditional := withPages("other", "/cart")
	conditional.Method = "PUT"

	for name, c := range map[string]struct {
		tenant lb.TenantID
		rules  []*lb.Rule
		want   string
	}{
		"first rule for the path": {"a", []*lb.Rule{conditional, withPages("main", "/cart"), withPages("newer", "/cart")}, "main"},
		"another path":            {"a", []*lb.Rule{withPages("other", "/")}, ""},
		"another tenant":          {"b", []*lb.Rule{withPages("other", "/cart")}, ""},
	} {
		routes := []lb.Attachment{attach("a", "1", hostWith("a.test", never)), attach(c.tenant, "2", hostWith("a.test", c.rules...))}
		host := lb.MergeHosts(routes, lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }})[0]
		got := &lb.Rule{} // A canary without a main rule is omitted.
		if i := slices.IndexFunc(host.Rules, func(r *lb.Rule) bool { return r.ToMain }); i >= 0 {
			got = host.Rules[i]
		}

		pages := ""
		if got.ErrorPages != nil {
			pages = string(got.ErrorPages.Backend.Pool)
		}
		if got.Route != c.want || pages != c.want {
			t.Errorf("%s: got the Route %q and the error pages of %q, want %q", name, got.Route, pages, c.want)
		}
	}
	if never.Route != "canary" || never.ErrorPages.Backend != never.Backend {
		t.Errorf("merging changed the canary's own rule to %+v", never)
	}
}

func TestOutdatedCanaryIsOmitted(t *testing.T) {
	restricted, refusing := openRule("main", "/cart"), openRule("main", "/cart").Denied()
	restricted.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	canary := openRule("canary", "/cart")
	canary.Canary = true

	for name, c := range map[string]struct {
		main *lb.Rule
		want bool
	}{
		"open main rule":       {openRule("main", "/cart"), true},
		"restricted main rule": {restricted, false},
		"refusing main rule":   {refusing, false},
		"another path":         {openRule("main", "/"), false},
	} {
		routes := []lb.Attachment{attach("a", "1", hostWith("a.test", c.main)), attach("a", "2", hostWith("a.test", canary))}
		host := lb.MergeHosts(routes, lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }})[0]
		if got := slices.Contains(host.Rules, canary); got != c.want {
			t.Errorf("%s: the canary is served: %t, want %t", name, got, c.want)
		}
	}
}

func TestOlderCanaryDoesNotCountPassthroughConnections(t *testing.T) {
	var routes []lb.Attachment
	for _, name := range []string{"canary", "main", "newer"} {
		rule := openRule(name, "/")
		rule.Canary = name == "canary"
		host := hostWith("a.test", rule)
		host.Passthrough = []lb.Share{{Backend: rule.Backend, Weight: 1}}
		route := attach("a", name, host)
		route.Route.Name = name
		routes = append(routes, route)
	}

	hosts := lb.MergeHosts(routes, lb.HTTPPort{TLS: true, HasCertificate: func(lb.CertificateID) bool { return false }})
	if got := hosts[0].PassthroughRoute; got != "main" {
		t.Errorf("the connections count toward the Route %q, want main", got)
	}
}

func TestGuardOfWeightedCanaryIsUnattributed(t *testing.T) {
	main := openRule("main", "/app(.*)")
	main.PathType = lb.PathRegex
	main.RewritePath = "/inner/$1"
	canary := *main
	canary.Canary = true
	canary.Percent = 10

	host := &lb.Host{Rules: []*lb.Rule{&canary, main}}
	var got []bool
	for _, step := range host.Steps(lb.EscapedPaths) {
		if step.Guard == lb.GuardCapture {
			got = append(got, step.Unattributed)
		}
	}
	if got := slices.Compact(got); !slices.Equal(got, []bool{true, false}) {
		t.Errorf("got the unattributed guards %v, want only those of the canary", got)
	}
}
