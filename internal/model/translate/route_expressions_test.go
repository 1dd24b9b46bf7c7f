package translate_test

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRestrictedRuleBeyondTheLimitForAllExpressionsRefusesItsHost(t *testing.T) {
	// These expressions are long, but cheap to match.
	host := wildcardWithRules(v1alpha1.PathRegularExpression, "/%d["+strings.Repeat("a", 900)+"]")
	host.Rules[len(host.Rules)-1].SourceRanges = []string{"10.0.0.0/8"}
	b := newBudgetedBuilder()
	b.Set(budgetedRoute("long", 2, host))

	wantServedRoutes(t, b, "long", "old")
	if !lb.RefusesHost(b.Config().Tenants[lb.TenantID("a")].Routes[0].Hosts[0].Rules) {
		t.Error("the host is not refused")
	}
}
