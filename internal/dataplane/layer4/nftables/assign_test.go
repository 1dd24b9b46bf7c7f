package nftables

import (
	"errors"
	"maps"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"golang.org/x/sys/unix"
)

// fakeHost holds the addresses of a host. The value is true if the data plane added the address.
type fakeHost struct {
	addresses map[netip.Addr]bool
	addErr    error
}

func (h *fakeHost) AddAddress(_ hostaddr.Owner, a netip.Addr) error {
	if h.addErr == nil {
		h.addresses[a] = true
	}
	return h.addErr
}

func (*fakeHost) CloseAddress(hostaddr.Owner, netip.Addr) error { return nil }

func (h *fakeHost) RemoveAddress(_ hostaddr.Owner, a netip.Addr) error {
	delete(h.addresses, a)
	return nil
}

func TestHostAddressesRetriesAndRemovesOnlyItsOwn(t *testing.T) {
	ours, foreign := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	host := &fakeHost{addresses: map[netip.Addr]bool{foreign: false}, addErr: unix.EPERM}
	h := newHostAddresses(Options{}.withDefaults(), func(f func() error) error { return f() }, newRefSet[netip.Addr]())
	h.ports = host
	h.listOwned = func() (map[netip.Addr]bool, error) { return host.addresses, nil }

	h.keep(map[netip.Addr]bool{ours: true, foreign: true})
	if failed := h.sync([]netip.Addr{ours, foreign}); len(failed) != 1 || !errors.Is(failed[ours], unix.EPERM) {
		t.Errorf("got the failures %v, want EPERM for %s", failed, ours)
	}

	host.addErr = nil
	if failed := h.sync(nil); len(failed) > 0 || !host.addresses[ours] {
		t.Errorf("after a retry, got the failures %v and the addresses %v, want %s added", failed, host.addresses, ours)
	}

	h.keep(nil)
	h.sync([]netip.Addr{ours, foreign})
	if want := (map[netip.Addr]bool{foreign: false}); !maps.Equal(host.addresses, want) {
		t.Errorf("got the addresses %v, want %v", host.addresses, want)
	}
}
