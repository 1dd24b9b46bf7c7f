package announce

import (
	"net/netip"
	"slices"
	"testing"
)

func TestSubnetSetPrunesRingsOnce(t *testing.T) {
	for keepOwn, want := range map[bool][]netip.Prefix{true: {subnet4}, false: nil} {
		var set subnetSet
		set.add(&subnet{link: link{address: netip.MustParsePrefix("192.0.2.11/24")}})
		var calls [][]netip.Prefix
		deleteExcept := func(keep ...netip.Prefix) error {
			calls = append(calls, keep)
			return nil
		}

		for range 2 {
			if err := set.pruneRings(keepOwn, deleteExcept); err != nil {
				t.Fatal(err)
			}
		}

		if len(calls) != 1 || !slices.Equal(calls[0], want) {
			t.Errorf("keepOwn %t: got calls %v, want one that keeps %v", keepOwn, calls, want)
		}
	}
}
