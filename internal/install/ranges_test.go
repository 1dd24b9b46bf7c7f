package install

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestJoinKeepsSharedSubnet(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTenant("other", "") // It has 10.9.0.0/24.
		f.addNode("node-1", nil, internalIP("10.9.0.3"))

		joined := f.join(JoinOptions{TenantOptions: TenantOptions{Name: "prod"}})

		if !slices.Equal(joined.TargetCIDRs, []string{"10.9.0.0/24"}) {
			f.Errorf("got target CIDRs %v, want the subnet, so that later nodes get traffic", joined.TargetCIDRs)
		}
	})
}

func TestJoinAllowsHubNodesOnlyForHub(t *testing.T) {
	for _, isHub := range []bool{false, true} {
		withFixture(t, func(f *fixture) {
			if isHub {
				f.hub.UID = f.cluster.UID
			}

			f.join(prodOptions())

			tenant := &v1alpha1.Tenant{ObjectMeta: named("", "prod")}
			if !f.hubAPI.load(tenant) || tenant.Spec.AllowHubNodes != isHub {
				f.Errorf("got spec.allowHubNodes %t, want %t", tenant.Spec.AllowHubNodes, isHub)
			}
		})
	}
}
