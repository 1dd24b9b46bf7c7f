package allocator

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/ipam"
)

// An address passes from one LoadBalancer to another. Cleaning up after the old LoadBalancer must
// not discard the new LoadBalancer's reservation, which exists only in memory so far.
func TestConfirmKeepsOtherReservation(t *testing.T) {
	k := newAllocator(t, newStore(1, 0), ignore, "192.0.2.1/32")
	old, first, second := newRequest(0), newRequest(1), newRequest(2)
	k.AddWaiters([]ipam.Request{first, second})
	held := k.HeldBy(first.Ref)
	if len(held) != 1 {
		t.Fatalf("first waiter holds %v, want one entry", held)
	}
	if err := k.confirm(t.Context(), held[0].Name, old.Ref); err != nil {
		t.Fatal(err)
	}
	if now := k.HeldBy(first.Ref); len(now) != 1 || len(k.HeldBy(second.Ref)) > 0 {
		t.Errorf("first waiter holds %v and second holds %v, want one entry and none", now, k.HeldBy(second.Ref))
	}
}
