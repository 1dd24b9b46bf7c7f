package allocator

import (
	"net/netip"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/ipam"
)

func TestWaiterInheritsAddressOnlyWithinItsNamespace(t *testing.T) {
	for namespace, want := range map[string]int{"shop": 1, "other": 0} {
		k := newReservingPool(t, "192.0.2.1/32")
		holder, guest := newRequest(0), newRequest(3) // of the same tenant
		holder.Settings.ServiceNamespace, guest.Settings.ServiceNamespace = "shop", namespace
		guest.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.1")}
		k.AddWaiters([]ipam.Request{holder, guest})
		k.create(holder)
		k.remove(holder)
		if got := k.HeldBy(guest.Ref); len(got) != want {
			t.Errorf("namespace %s: got %+v, want %d addresses", namespace, got, want)
		}
	}
}

func TestWaiterLearnsThatItsPublishedAddressIsTaken(t *testing.T) {
	k, old := newAllocator(t, newStore(1, 0), ignore, "192.0.2.1/32"), newRequest(0)
	old.Pools, old.Published = nil, []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	k.AddWaiters([]ipam.Request{old, newRequest(1)})
	k.ProxiesChanged()
	if got := k.WaitingByReason(); got[clusterv1.ReasonAddressLost] != 1 {
		t.Errorf("got waiters %v, want one with reason AddressLost", got)
	}
}
