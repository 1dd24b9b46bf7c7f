package lb

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestPlace(t *testing.T) {
	a := netip.MustParseAddr("192.0.2.1")
	x := []ProxyRef{{Name: "edge-2"}, {Name: "edge-1", Zone: "a"}, {Name: "edge-2"}}
	if got := Place(a, PlacementActiveActive, x); !slices.Equal(got, []string{"edge-1", "edge-2"}) {
		t.Errorf("ActiveActive: got %v, want [edge-1 edge-2]", got)
	}
	if got := Place(a, PlacementActiveStandby, nil); len(got) != 0 {
		t.Errorf("ActiveStandby without proxies: got %v, want none", got)
	}
}

func TestPlaceMovesOnlyAddressesOfRemovedProxy(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var proxies []ProxyRef
		for i := range rapid.IntRange(2, 8).Draw(t, "proxies") {
			proxies = append(proxies, ProxyRef{Name: fmt.Sprintf("edge-%d", i)})
		}
		shuffled := rapid.Permutation(proxies).Draw(t, "shuffled")
		removed := rapid.IntRange(0, len(proxies)-1).Draw(t, "leaves")
		left := slices.Delete(slices.Clone(proxies), removed, removed+1)
		for i := range 50 {
			a := netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})
			before := Place(a, PlacementActiveStandby, proxies)
			if len(before) != 1 || !slices.Equal(before, Place(a, PlacementActiveStandby, shuffled)) {
				t.Fatalf("got %v, and %v after shuffling, want the same single proxy", before, Place(a, PlacementActiveStandby, shuffled))
			}
			if after := Place(a, PlacementActiveStandby, left); before[0] != proxies[removed].Name && !slices.Equal(before, after) {
				t.Fatalf("address %s moved from %v to %v when unrelated proxy %s was removed", a, before, after, proxies[removed].Name)
			}
		}
	})
}

func TestPlaceSpreadsAddressesEvenly(t *testing.T) {
	proxies := []ProxyRef{{Name: "edge-1"}, {Name: "edge-2"}, {Name: "edge-3"}}
	got := map[string]int{}
	for i := range 3000 {
		got[Place(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), PlacementActiveStandby, proxies)[0]]++
	}
	for n, c := range got {
		if c < 850 || c > 1150 {
			t.Errorf("proxy %s got %d of 3000 addresses, want 850 to 1150", n, c)
		}
	}
}
