package lb

import (
	"net/netip"
	"testing"
)

func TestOwnerSpreadsAddressesAndMovesFew(t *testing.T) {
	owned := map[string]int{}
	for i := range 3000 {
		a := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
		owner := Owner(a, []string{"edge-1", "edge-2", "edge-3"})
		owned[owner]++
		if after := Owner(a, []string{"edge-3", "edge-1"}); owner != "edge-2" && after != owner {
			t.Fatalf("%s moved from %s to %s when edge-2 left", a, owner, after)
		}
	}
	for name, n := range owned {
		if n < 850 || n > 1150 {
			t.Errorf("%s owns %d of 3000 addresses, want 850 to 1150", name, n)
		}
	}
}
