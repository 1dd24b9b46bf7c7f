//go:build e2e

package relay

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/host/feature"
	"fairlead.dev/fairlead/test/framework/netns"
	"github.com/vishvananda/netlink"
)

// TestMixedRingKeepsConnection sends a client's segments through a host with TEE and then one with dup,
// to the host that has the connection. All have the address and strict reverse path filters.
func TestMixedRingKeepsConnection(t *testing.T) {
	for subnet, address := range map[string]string{"10.1.0.0/24": "198.18.0.1/32", "fd01::/64": "2001:db8::1/128"} {
		t.Run(subnet, func(t *testing.T) { testMixedRing(t, netip.MustParsePrefix(subnet), netip.MustParsePrefix(address)) })
	}
}

func testMixedRing(t *testing.T, subnet, address netip.Prefix) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	network := netns.New()
	defer network.Close()
	fabric := network.Namespace("switch")
	fabric.Bridge("br0")

	type host struct {
		*netns.Namespace
		hop     Hop
		ifindex int
	}
	last := subnet.Addr()
	addHost := func(name string) host {
		last = last.Next()
		h := host{Namespace: network.Namespace(name)}
		fabric.Link(name, h.Namespace, "eth0")
		fabric.AddToBridge("br0", name)
		h.Address("eth0", netip.PrefixFrom(last, subnet.Bits()).String())
		h.Sysctl("ipv4/conf/all/rp_filter", "1")
		must(h.Do(func() error {
			link, err := net.InterfaceByName("eth0")
			if err == nil {
				h.hop, h.ifindex = Hop{Address: last, MAC: link.HardwareAddr.String()}, link.Index
			}
			return err
		}))
		return h
	}
	join := func(h host, support feature.Support, hops ...Hop) {
		h.Address("lo", address.String())
		ring := New(subnet, h.ifindex, "eth0")
		defer ring.Close()
		ring.support = support
		ring.Set(address.Addr(), true)
		must(h.Do(func() error { return ring.Sync(Settings{Hops: hops}) }))
	}
	client, tee, dup, owner := addHost("client"), addHost("tee"), addHost("dup"), addHost("owner")
	join(tee, feature.XTables, dup.hop, owner.hop)
	join(dup, feature.Native, owner.hop, tee.hop)
	join(owner, feature.XTables, tee.hop, dup.hop)
	client.Route(address.String(), owner.hop.Address.String())
	must(network.Err())

	at := netip.AddrPortFrom(address.Addr(), 80).String()
	listener, err := owner.Listen("tcp", at)
	must(err)
	defer listener.Close()
	sender, err := client.Dial(t.Context(), net.Dialer{}, "tcp", at)
	must(err)
	defer sender.Close()
	receiver, err := listener.Accept()
	must(err)
	defer receiver.Close()

	moved := &netlink.Route{Dst: netlink.NewIPNet(address.Addr().AsSlice()), Gw: tee.hop.Address.AsSlice()}
	must(client.Do(func() error { return netlink.RouteReplace(moved) }))
	_, err = sender.Write([]byte("?"))
	must(err)
	receiver.SetReadDeadline(time.Now().Add(30 * time.Second))
	_, err = receiver.Read(make([]byte, 1))
	must(err)

	reader := New(subnet, dup.ifindex, "eth0")
	defer reader.Close()
	must(dup.Do(func() error {
		relayed, err := reader.conn.Packets(reader.table, passChain)
		if relayed == 0 {
			t.Error("the segment did not pass the ring")
		}
		return err
	}))
}

func TestKernelWithoutRelayOnlyCountsArrivals(t *testing.T) {
	r := newTestRing(t, "10.1.0.0/24")
	r.support = feature.Absent
	err := r.host.Do(func() error { return r.Sync(Settings{Hops: r.hops(1), CountArrivals: true}) })
	if !errors.Is(err, feature.ErrAbsent) {
		t.Errorf("got %v, want %v", err, feature.ErrAbsent)
	}
	if listed := r.run("list ruleset"); !strings.Contains(listed, arrivalsChain) || strings.Contains(listed, "drop") {
		t.Errorf("want only rules that count:\n%s", listed)
	}
}
