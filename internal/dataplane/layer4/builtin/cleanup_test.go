//go:build e2e

package builtin_test

import (
	"context"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/test/framework/netns"
)

func TestCleanupRemovesOnlyOwnedAddresses(t *testing.T) {
	network := netns.New()
	defer network.Close()
	ns := network.Namespace("host")
	ns.Up("lo")
	if err := network.Err(); err != nil {
		t.Fatal(err)
	}
	left, theirs := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	if err := ns.Do(func() error {
		if err := hostaddr.OwnerOf(builtin.Name).Add(left); err != nil {
			return err
		}
		if err := hostaddr.OwnerOf("another").Add(theirs); err != nil {
			return err
		}
		dp := builtin.New(builtin.Options{})
		defer dp.Close(context.Background())
		return dp.Purge()
	}); err != nil {
		t.Fatal(err)
	}
	all, err := ns.Addresses()
	if err != nil {
		t.Fatal(err)
	}
	found := map[netip.Addr]bool{}
	for _, a := range all {
		found[a] = true
	}
	if found[left] || !found[theirs] {
		t.Errorf("got addresses %v after cleanup, want 192.0.2.1 removed and 192.0.2.2 kept", all)
	}
}
