package lb_test

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestListedHostInheritsOnlyFromWildcardOfItsOwner(t *testing.T) {
	const name = "shop.example.test"
	own := lb.VirtualHost{Name: name, Owner: "shop", Rules: []*lb.Rule{openRule("own", "/api")}}

	for _, c := range []struct {
		name, pattern, owner string
		inherits             bool
	}{
		{"own wildcard", "*.example.test", "shop", true},
		{"foreign wildcard", "*.example.test", "rival", false},
		{"own rules without a host", "", "shop", false},
		{"foreign rules without a host", "", "rival", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			other := lb.VirtualHost{
				Name:        c.pattern,
				Owner:       c.owner,
				Certificate: "other",
				Rules:       []*lb.Rule{openRule("other", "/")},
			}
			routes := []lb.Attachment{attach("a", "1", other), attach("a", "2", own)}
			port := lb.HTTPPort{TLS: true, HasCertificate: func(id lb.CertificateID) bool { return id.Name != "" }}
			host := lb.FindHost(lb.MergeHosts(routes, port), name)

			hasRule := slices.ContainsFunc(host.Rules, func(rule *lb.Rule) bool { return rule.Route == "other" })
			hasCertificate := host.Certificate.Name == "other"
			if hasRule != c.inherits || hasCertificate != c.inherits {
				t.Errorf("inherits the rule: %t, and the certificate: %t; want %t", hasRule, hasCertificate, c.inherits)
			}
		})
	}
}

func TestUnservedWildcardRestrictsOnlyAliasesOfItsOwner(t *testing.T) {
	alias := lb.VirtualHost{
		Name:    "shop.lb.test",
		AliasOf: new("shop.example.test"),
		Owner:   "shop",
		Rules:   []*lb.Rule{openRule("own", "/")},
	}

	for owner, wantRules := range map[string]int{"shop": 2, "rival": 1} {
		wildcard := lb.VirtualHost{Name: "*.example.test", Owner: owner, Rules: []*lb.Rule{openRule("other", "/admin").Denied()}}
		unserved := attach("a", "1")
		unserved.Route.Unserved = []lb.VirtualHost{wildcard.Denials()}

		if got := mergedRules(alias.Name, unserved, attach("a", "2", alias)); len(got) != wantRules {
			t.Errorf("wildcard of %s: the alias has the rules %q, want %d", owner, got, wantRules)
		}
	}
}
