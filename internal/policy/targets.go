package policy

import (
	"iter"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TargetRanges returns the valid entries of a Tenant's spec.targetCIDRs.
func TargetRanges(t *v1alpha1.Tenant) (ranges []netip.Prefix) {
	for _, text := range t.Spec.TargetCIDRs {
		if p, err := netip.ParsePrefix(text); err == nil {
			ranges = append(ranges, p.Masked())
		}
	}
	return ranges
}

// ShareTargets reports whether two Tenants may use the same target addresses.
func ShareTargets(a, b *v1alpha1.Tenant) bool { return a.Spec.ShareTargets && b.Spec.ShareTargets }

// ExcludedTargetCIDRs returns the sorted value of a Tenant's status.excludedTargetCIDRs: the hub's
// Service networks and the ranges of other Tenants that lie inside a broader range of t.
func ExcludedTargetCIDRs(t *v1alpha1.Tenant, tenants iter.Seq[*v1alpha1.Tenant], serviceNetworks []netip.Prefix) []string {
	foreign := slices.Clone(serviceNetworks)
	for other := range tenants {
		if other.Name != t.Name && other.InEffect() && !ShareTargets(t, other) {
			foreign = append(foreign, TargetRanges(other)...)
		}
	}

	var excluded []string
	own := TargetRanges(t)
	for _, p := range foreign {
		isBroader := func(o netip.Prefix) bool { return o.Bits() < p.Bits() && o.Contains(p.Addr()) }
		if slices.ContainsFunc(own, isBroader) {
			excluded = append(excluded, p.String())
		}
	}
	slices.Sort(excluded)
	return slices.Compact(excluded)
}

// ExclusionsChanged reports whether an update changes the target restrictions in a Tenant's status.
func ExclusionsChanged(before, after metav1.Object) bool {
	a, _ := before.(*v1alpha1.Tenant)
	b, _ := after.(*v1alpha1.Tenant)
	if a == nil || b == nil {
		return false
	}
	return !slices.Equal(a.Status.ExcludedTargetCIDRs, b.Status.ExcludedTargetCIDRs) ||
		!slices.Equal(a.Status.HubControlPlaneAddresses, b.Status.HubControlPlaneAddresses)
}
