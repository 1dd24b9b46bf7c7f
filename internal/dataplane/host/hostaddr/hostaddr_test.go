//go:build e2e

package hostaddr_test

import (
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/test/framework/netns"
)

func TestAddAndRemove(t *testing.T) {
	network := netns.New()
	defer network.Close()
	ns := network.Namespace("host")
	ns.Up("lo")
	ns.Address("lo", "192.0.2.1/32")
	if err := network.Err(); err != nil {
		t.Fatal(err)
	}
	theirs, four, six := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("2001:db8::7")
	owner, other := hostaddr.OwnerOf("one"), hostaddr.OwnerOf("another")
	expect := func(when string, want map[netip.Addr]bool) {
		t.Helper()
		got, err := owner.List()
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range []netip.Addr{theirs, four, six} {
			ours, exists := got[a]
			wantOurs, wantExists := want[a]
			if exists != wantExists || ours != wantOurs {
				t.Errorf("%s: address %s: got exists=%t, owned=%t, want %t, %t", when, a, exists, ours, wantExists, wantOurs)
			}
		}
	}
	if err := ns.Do(func() error {
		for range 2 {
			for _, a := range []netip.Addr{theirs, four, six} {
				if err := owner.Add(a); err != nil {
					t.Error(err)
				}
			}
		}
		expect("after Add", map[netip.Addr]bool{theirs: false, four: true, six: true})
		if got, err := other.List(); err != nil || got[four] || got[six] {
			t.Errorf("List() for another owner = %v, %v, want no owned addresses", got, err)
		}
		for range 2 {
			for _, a := range []netip.Addr{four, six} {
				if err := owner.Remove(a); err != nil {
					t.Error(err)
				}
			}
		}
		expect("after Remove", map[netip.Addr]bool{theirs: false})
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}
