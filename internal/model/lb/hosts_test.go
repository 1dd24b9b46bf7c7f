package lb_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// openRule returns a rule that sends a prefix to a backend with the name of its Route.
func openRule(route, prefix string) *lb.Rule {
	return &lb.Rule{
		Route:   route,
		Match:   lb.Match{PathType: lb.PathPrefix, Path: prefix, Rank: len(prefix)},
		Backend: lb.BackendID{Pool: lb.PoolID(route)},
	}
}

func attach(tenant lb.TenantID, precedence string, hosts ...lb.VirtualHost) lb.Attachment {
	return lb.Attachment{Tenant: tenant, Route: &lb.Route{Precedence: precedence, Hosts: hosts}}
}

func hostWith(name string, rules ...*lb.Rule) lb.VirtualHost {
	return lb.VirtualHost{Name: name, Rules: rules}
}

// mergedRules describes the rules of a host in order, each as its path and its backend or "denied".
func mergedRules(name string, routes ...lb.Attachment) (rules []string) {
	hosts := lb.MergeHosts(routes, lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }})
	for _, rule := range lb.FindHost(hosts, name).Rules {
		destination := string(rule.Backend.Pool)
		if destination == "" {
			destination = "denied"
		}
		rules = append(rules, rule.Path+" "+destination)
	}
	return rules
}

func TestCanaryForAllRequestsPrecedesItsMainRule(t *testing.T) {
	canary := openRule("canary", "/")
	canary.Canary = true

	got := mergedRules("shop.test",
		attach("a", "1", hostWith("shop.test", openRule("main", "/"))),
		attach("a", "2", hostWith("shop.test", canary)),
	)
	if want := []string{"/ canary", "/ main"}; !slices.Equal(got, want) {
		t.Errorf("got the rules %q, want %q", got, want)
	}
}

func restrictedRule(route, prefix string) *lb.Rule {
	rule := openRule(route, prefix)
	rule.Sources = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	return rule
}

func TestAliasRefusesWhatOtherRoutesRestrictOnItsOriginal(t *testing.T) {
	const original = "shop.example.test"
	admin := restrictedRule("other", "/admin")
	canary := restrictedRule("other", "/admin")
	canary.Canary = true
	fallback := openRule("default", "/")
	fallback.Fallback = true

	for _, c := range []struct {
		name, aliasOf string
		other         lb.Attachment
		want          string
	}{
		{"same host", original, attach("a", "3", hostWith(original, admin)), "/admin denied, /cart own, / default"},
		{"denied host", original, attach("a", "3", hostWith(original, lb.DenyHost("a", "other"))), "/ denied, /cart own, / default"},
		{"older tie", original, attach("a", "1", hostWith(original, restrictedRule("other", "/cart"))), "/cart denied, /cart own, / default"},
		{"newer tie", original, attach("a", "3", hostWith(original, restrictedRule("other", "/cart"))), "/cart own, /cart denied, / default"},
		{"wildcard", original, attach("a", "1", hostWith("*.example.test", admin)), "/cart own, /admin denied, / default"},
		{"other without a host", original, attach("a", "1", hostWith("", admin)), "/cart own, / default"},
		{"both without a host", "", attach("a", "3", hostWith("", admin)), "/admin denied, /cart own, / default"},
		{"no restriction", original, attach("a", "3", hostWith(original, openRule("other", "/admin"))), "/cart own, / default"},
		{"canary", original, attach("a", "3", hostWith(original, canary)), "/cart own, / default"},
		{"other tenant", original, attach("b", "3", hostWith(original, admin)), "/cart own, / default"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cart := restrictedRule("own", "/cart")
			alias := hostWith("alias.test", cart, fallback)
			alias.AliasOf = &c.aliasOf
			own := attach("a", "2", alias)
			if c.aliasOf != "" {
				own.Route.Hosts = append(own.Route.Hosts, hostWith(c.aliasOf, cart, fallback))
			}

			if got := strings.Join(mergedRules(alias.Name, own, c.other), ", "); got != c.want {
				t.Errorf("got the rules %q, want %q", got, c.want)
			}
		})
	}
}

func TestAliasesGetALimitedNumberOfDenials(t *testing.T) {
	const aliases = 1000
	var hosts []lb.VirtualHost
	for i := range aliases {
		hosts = append(hosts, lb.VirtualHost{Name: fmt.Sprintf("alias-%d.test", i), AliasOf: new("shop.test")})
	}
	original := hostWith("shop.test", slices.Repeat([]*lb.Rule{restrictedRule("other", "/admin")}, 256)...)

	got := mergedRules(hosts[aliases-1].Name, attach("a", "1", hosts...), attach("a", "2", original))
	if !slices.Equal(got, []string{"/ denied"}) {
		t.Errorf("the last alias has %d rules, want one that denies all requests", len(got))
	}
}

func TestUnmatchedRequestsBelongToTheOnlyRouteOfAHost(t *testing.T) {
	for _, c := range []struct {
		names []string
		want  string
	}{
		{[]string{"a.test", "b.test"}, "route-0"},
		{[]string{"a.test", "a.test"}, ""},
		{[]string{"a.test", "*.test"}, ""},
	} {
		var routes []lb.Attachment
		for i, name := range c.names {
			rule := &lb.Rule{Route: fmt.Sprint("route-", i), Match: lb.Match{PathType: lb.PathExact, Path: fmt.Sprint("/", i)}}
			route := &lb.Route{Name: rule.Route, Hosts: []lb.VirtualHost{{Name: name, Rules: []*lb.Rule{rule}}}}
			routes = append(routes, lb.Attachment{Tenant: "blue", Route: route})
		}
		hosts := lb.MergeHosts(routes, lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }})
		i := slices.IndexFunc(hosts, func(h *lb.Host) bool { return h.Name == "a.test" })
		if got := hosts[i].PrimaryRoute; got != c.want {
			t.Errorf("names %q: got Route %q, want %q", c.names, got, c.want)
		}
	}
}

func TestListenerUsesAvailableCertificatesInOrder(t *testing.T) {
	listener := lb.RouteListener{ListenerID: lb.ListenerID{Port: 443}, Certificates: []string{"missing", "b", "a"}}
	gateway := lb.Attachment{Tenant: "prod", Route: &lb.Route{Listeners: []lb.RouteListener{listener}}}
	port := lb.HTTPPort{Number: 443, TLS: true, HasCertificate: func(id lb.CertificateID) bool { return id.Name != "missing" }}

	got := lb.MergeHosts([]lb.Attachment{gateway}, port)[0].Certificates()
	if want := []lb.CertificateID{{Tenant: "prod", Name: "b"}, {Tenant: "prod", Name: "a"}}; !slices.Equal(got, want) {
		t.Errorf("got the certificates %v, want %v", got, want)
	}
}

func TestTerminatingListenerWithoutItsCertificatesForwardsNothing(t *testing.T) {
	id := lb.ListenerID{Port: 443}
	gateway := attach("prod", "1", lb.VirtualHost{Listener: id, Passthrough: []lb.Share{{Weight: 1}}})
	gateway.Route.Listeners = []lb.RouteListener{{ListenerID: id, Passthrough: true, Certificates: []string{"missing"}}}
	port := lb.HTTPPort{Number: 443, TLS: true, HasCertificate: func(lb.CertificateID) bool { return false }}

	if host := lb.MergeHosts([]lb.Attachment{gateway}, port)[0]; len(host.Passthrough) > 0 {
		t.Errorf("got the backends %v for encrypted connections, want none", host.Passthrough)
	}
}
