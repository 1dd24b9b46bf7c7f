package allocator

import (
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
)

func TestTenantBlocksNoMoreAddressesThanItsQuota(t *testing.T) {
	a := New(Options{UsageChanged: func(_, _ []string) {}})
	addresses := ipam.Range{First: netip.MustParseAddr("192.0.2.1"), Last: netip.MustParseAddr("192.0.2.3")}
	a.SetPools([]ipam.Pool{{Name: "public", Ranges: []ipam.Range{addresses}, MaxPerTenant: ipam.Unlimited}})

	group := &v1alpha1.TargetGroup{}
	group.Namespace = "a"
	group.Labels = map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}
	group.Spec.Targets = []v1alpha1.Target{
		{Addresses: []string{"192.0.2.1"}},
		{Addresses: []string{"192.0.2.2"}},
		{Addresses: []string{"192.0.2.3"}},
	}
	nodes := NewNodeTracker(a)
	nodes.ObserveGroup(group)

	for _, quota := range []int32{1, 3, 0} {
		tenant := &v1alpha1.Tenant{}
		tenant.Name = "a"
		tenant.Spec.TargetCIDRs = append(tenant.Spec.TargetCIDRs, "192.0.2.0/24")
		tenant.Spec.Quota = &v1alpha1.TenantQuota{Addresses: &quota}
		nodes.ObserveTenant(tenant)

		if got := a.CountsOf("public").Occupied; got != int64(quota) {
			t.Errorf("a Tenant with a quota of %d blocks %d addresses", quota, got)
		}
	}
}

func TestPoolSkipsTheAddressesOfMachines(t *testing.T) {
	for name, c := range map[string]struct {
		annotations map[string]string
		want        int64
	}{
		"in the hub":             {want: 1},
		"from an unknown Tenant": {annotations: map[string]string{v1alpha1.AnnotationOrigin: "LoadBalancer/default/api"}},
	} {
		a := New(Options{UsageChanged: func(_, _ []string) {}})
		addresses := ipam.Range{First: netip.MustParseAddr("192.0.2.1"), Last: netip.MustParseAddr("192.0.2.3")}
		a.SetPools([]ipam.Pool{{Name: "public", Ranges: []ipam.Range{addresses}, MaxPerTenant: ipam.Unlimited}})

		group := &v1alpha1.TargetGroup{}
		group.Namespace = "clusters"
		group.Labels = map[string]string{v1alpha1.LabelGeneratedFrom: "Machine"}
		group.Annotations = c.annotations
		group.Spec.Targets = []v1alpha1.Target{{Addresses: []string{"192.0.2.1"}}}
		NewNodeTracker(a).ObserveGroup(group)

		if got := a.CountsOf("public").Occupied; got != c.want {
			t.Errorf("%s: the pool skips %d addresses, want %d", name, got, c.want)
		}
	}
}
