package translate

import (
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestSecondBroadRangeDoesNotLiftExclusion(t *testing.T) {
	tenant := &v1alpha1.Tenant{}
	tenant.Spec.TargetCIDRs = []string{"0.0.0.0/0", "10.0.0.0/8", "10.96.0.1/11", "::/0"}
	tenant.Status.ExcludedTargetCIDRs = []string{"10.96.0.0/12", "fd00:96::/108"}
	ranges := allowlistFor(tenant)

	for address, want := range map[string]bool{
		"10.96.0.1":   false,
		"fd00:96::1":  false,
		"10.112.0.1":  true,
		"2001:db8::1": true,
	} {
		if got := ranges.allows(netip.MustParseAddr(address)); got != want {
			t.Errorf("%s: got allowed %t, want %t", address, got, want)
		}
	}
}
