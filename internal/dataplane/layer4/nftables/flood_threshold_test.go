package nftables

import (
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestOnlyTunneledTenantsHaveLowFloodThreshold(t *testing.T) {
	pods := &lb.Group{Targets: []lb.Target{{TunneledAddress: netip.MustParseAddr("10.244.1.5")}}}
	tenants := map[lb.TenantID]*lb.Snapshot{"tunneled": {Groups: map[lb.GroupID]*lb.Group{"web": pods}}, "routed": {}}
	var p floodProtection
	for range 2 { // The second Config shares its Snapshots with the first.
		p.setConfig(&lb.Config{Tenants: tenants})
		for tenant, want := range map[lb.TenantID]int{"tunneled": 1, "routed": 0} {
			if got := make(handshakes, tunnelFloodHandshakes).floodedPorts(p.threshold(tenant)); len(got) != want {
				t.Errorf("%s: got %v, want %d ports", tenant, got, want)
			}
		}
	}
}
