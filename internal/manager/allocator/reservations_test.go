package allocator

import (
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/ipam"
)

func TestReservedAddressDoesNotPassToWaitingTenant(t *testing.T) {
	address := netip.MustParseAddr("192.0.2.1")
	for name, c := range map[string]struct {
		requested, published []netip.Addr
		wantAfterExpiry      int
	}{
		"requested":   {requested: []netip.Addr{address}},
		"published":   {published: []netip.Addr{address}},
		"any address": {wantAfterExpiry: 1},
	} {
		t.Run(name, func(t *testing.T) {
			k := newAllocator(t, newStore(1, 0), ignore, "192.0.2.1/32")
			system := newRequest(0)
			system.Owner = ipam.Owner{Namespace: system.Namespace, System: true, Quota: ipam.NoQuota}
			tenant := newRequest(1)
			tenant.Addresses = c.requested
			tenant.Published = c.published
			free := func() {
				k.mu.Lock()
				k.drop(ipam.AddressName(address))
				k.unlockAndNotify()
			}
			expect := func(step string, n ipam.Request, want int) {
				t.Helper()
				if got := k.HeldBy(n.Ref); len(got) != want {
					t.Errorf("%s: %s holds %+v, want %d addresses", step, n.Ref, got, want)
				}
			}
			k.AddWaiters([]ipam.Request{system, tenant})

			until := time.Now().Add(time.Hour)
			k.ReserveForHub(address, until)
			free()
			expect("deleted", tenant, 0)

			k.AddWaiters([]ipam.Request{system})
			expect("recreated", system, 1)

			k.allocations.ExpireReservations(until)
			free()
			expect("expired", tenant, c.wantAfterExpiry)
		})
	}
}
