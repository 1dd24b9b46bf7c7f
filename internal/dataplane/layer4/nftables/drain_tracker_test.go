package nftables

import (
	"net/netip"
	"testing"
	"time"
)

func TestDrainTrackerHoldsAddressOfRemovedRoute(t *testing.T) {
	id := webFrontend()
	vips := newRefSet[netip.Addr]()
	drains := newDrainTracker(vips, nil)
	expectRefs := func(when string, want int) {
		t.Helper()
		if got := vips.elements[id.Address]; got.refs != want || got.hostRefs != want {
			t.Errorf("%s: got %+v, want %d references of each kind", when, got, want)
		}
	}

	s := &socket{key: id.Socket()}
	old := &route{id: id, assign: true, backends: []backend{{tag: "nodes"}}}
	drains.startRouteDrain(time.Now(), s, old)
	expectRefs("during the drain", 1)

	vips.resetDesired()
	drains.restoreRefs()
	expectRefs("after the desired state was rebuilt", 1)

	s.have = old
	drains.cancelRouteDrain(s)
	expectRefs("after the route came back", 0)
}
