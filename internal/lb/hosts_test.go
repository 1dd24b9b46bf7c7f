package lb_test

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/lb"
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
