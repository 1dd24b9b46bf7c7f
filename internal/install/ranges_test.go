package install

import (
	"slices"
	"testing"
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
