package announce

import (
	"net"
	"net/netip"
	"testing"
	"time"

	rtnetlink "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestSocketCarriesPackets(t *testing.T) {
	const timeout = 30 * time.Second
	received := make(chan string, 1)
	s, err := linuxHost{}.OpenSocket(0, func(packet []byte) { received <- string(packet) })
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	self := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(s.Port()))
	s.Send([]byte("heartbeat"), self, timeout)
	select {
	case got := <-received:
		if got != "heartbeat" {
			t.Errorf("got packet %q, want heartbeat", got)
		}
	case <-time.After(timeout):
		t.Error("no packet arrived")
	}
}

func TestOnlyStableAddressesWithNeighborsFormLinks(t *testing.T) {
	cases := []struct {
		name, address string
		index, flags  int
		want          bool
	}{
		{"IPv4", "192.0.2.1/24", 2, 0, true},
		{"IPv6", "2001:db8::1/64", 2, 0, true},
		{"on lo", "192.0.2.1/24", loopbackIndex, 0, false},
		{"single address", "192.0.2.1/32", 2, 0, false},
		{"link-local", "fe80::1/64", 2, 0, false},
		{"secondary", "192.0.2.2/24", 2, unix.IFA_F_SECONDARY, false},
		{"tentative", "2001:db8::1/64", 2, unix.IFA_F_TENTATIVE, false},
	}
	for _, tc := range cases {
		prefix := netip.MustParsePrefix(tc.address)
		ipNet := &net.IPNet{IP: prefix.Addr().AsSlice(), Mask: net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen())}
		got, ok := stableAddress(rtnetlink.Addr{IPNet: ipNet, LinkIndex: tc.index, Flags: tc.flags})
		if got != prefix || ok != tc.want {
			t.Errorf("%s: got %s and %t, want %s and %t", tc.name, got, ok, prefix, tc.want)
		}
	}
}
