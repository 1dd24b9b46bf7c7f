package tenancy

import (
	"iter"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TargetRanges returns the valid entries of a Tenant's spec.targetCIDRs.
func TargetRanges(t *v1alpha1.Tenant) []netip.Prefix { return ParseRanges(t.Spec.TargetCIDRs) }

// ParseRanges returns the valid CIDRs in a list.
func ParseRanges(cidrs []string) (ranges []netip.Prefix) {
	for _, text := range cidrs {
		if p, err := netip.ParsePrefix(text); err == nil {
			ranges = append(ranges, p.Masked())
		}
	}
	return ranges
}

// ShareTargets reports whether two Tenants may use the same target addresses.
func ShareTargets(a, b *v1alpha1.Tenant) bool { return a.Spec.ShareTargets && b.Spec.ShareTargets }

// ExcludedTargetCIDRs returns the hub's networks and the ranges of other Tenants that lie inside a broader
// range of t, sorted. See ApplyHubNodes for the rest of status.excludedTargetCIDRs. Proxies refuse targets in
// these ranges, so that a broad entry in spec.targetCIDRs gives no access to them.
func ExcludedTargetCIDRs(t *v1alpha1.Tenant, tenants iter.Seq[*v1alpha1.Tenant], hub HubNetworks) []string {
	foreign := slices.Clone(hub.Services)
	if !t.Spec.AllowHubNodes {
		foreign = append(foreign, hub.Pods...)
	}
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

// ApplyHubNodes records the hub's Node addresses in the status of t, whose excludedTargetCIDRs must
// hold the result of ExcludedTargetCIDRs. It exempts them from those ranges if t has
// spec.allowHubNodes, and otherwise excludes them too. The order of nodes is kept.
func ApplyHubNodes(t *v1alpha1.Tenant, nodes []netip.Addr) {
	t.Status.AllowedHubNodeAddresses = nil
	own := TargetRanges(t)

	for _, node := range nodes {
		contains := func(p netip.Prefix) bool { return p.Contains(node) }
		if !slices.ContainsFunc(own, contains) {
			continue
		}

		single := netip.PrefixFrom(node, node.BitLen())
		if t.Spec.AllowHubNodes {
			t.Status.AllowedHubNodeAddresses = append(t.Status.AllowedHubNodeAddresses, node.String())
		} else if !slices.Contains(own, single) {
			t.Status.ExcludedTargetCIDRs = append(t.Status.ExcludedTargetCIDRs, single.String())
		}
	}
}

// ExclusionsChanged reports whether an update changes the target restrictions in a Tenant's status.
func ExclusionsChanged(before, after metav1.Object) bool {
	a, _ := before.(*v1alpha1.Tenant)
	b, _ := after.(*v1alpha1.Tenant)
	if a == nil || b == nil {
		return false
	}
	return !slices.Equal(a.Status.ExcludedTargetCIDRs, b.Status.ExcludedTargetCIDRs) ||
		!slices.Equal(a.Status.AllowedHubNodeAddresses, b.Status.AllowedHubNodeAddresses) ||
		!slices.Equal(a.Status.HubControlPlaneAddresses, b.Status.HubControlPlaneAddresses) ||
		AliasBlock(a) != AliasBlock(b)
}
