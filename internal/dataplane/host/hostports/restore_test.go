//go:build e2e

package hostports

import (
	"errors"
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/test/framework/netns"
)

func TestOnlyAddressesInUseAreRestored(t *testing.T) {
	network := netns.New()
	t.Cleanup(network.Close)
	host := network.Namespace("host")
	owner := hostaddr.HTTPOwner()
	added := netip.MustParseAddr("198.18.0.1")
	inherited := netip.MustParseAddr("2001:db8::1")
	released := netip.MustParseAddr("198.18.0.2")

	err := host.Do(func() error {
		table := New(Options{Proxy: "edge-1"})
		defer table.Close()
		table.stop() // The Table's own goroutine is in another network namespace.

		defer table.restoreAddresses()
		return errors.Join(
			table.AddAddress(owner, added), owner.Remove(added),
			owner.Add(inherited), table.CloseAddress(owner, inherited), owner.Remove(inherited),
			table.AddAddress(owner, released), table.RemoveAddress(owner, released),
		)
	})
	if err != nil {
		t.Fatal(err)
	}

	got, err := host.Addresses()
	if err != nil || !slices.Contains(got, added) || !slices.Contains(got, inherited) || slices.Contains(got, released) {
		t.Errorf("got the addresses %v and error %v, want %s and %s, but not %s", got, err, added, inherited, released)
	}
}
