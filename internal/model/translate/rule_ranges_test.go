package translate_test

import (
	"fmt"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Guards compare the ranges of each pair of rules, which stalls the proxy if a tenant can choose their order.
func TestRangesOfRulesAreSorted(t *testing.T) {
	ranges := []string{"10.2.0.0/24", "10.1.0.0/24", "10.1.0.0/16"}
	host := wildcardWithRules(v1alpha1.PathPrefix, "/%d")
	host.Rules = host.Rules[:1]
	host.Rules[0].SourceRanges = ranges
	host.Rules[0].DeniedSourceRanges = ranges
	host.Rules[0].ClientLimits = &v1alpha1.ClientLimits{RequestsPerSecond: 1, ExemptRanges: ranges}
	b := newBudgetedBuilder()
	b.Set(budgetedRoute("long", 2, host))

	rule := b.Config().Tenants[lb.TenantID("a")].Routes[0].Hosts[0].Rules[0]
	for _, got := range []any{rule.Sources, rule.DeniedSources, rule.ClientLimits.Exempt} {
		if want := "[10.1.0.0/16 10.1.0.0/24 10.2.0.0/24]"; fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}
