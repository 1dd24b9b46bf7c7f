//go:build long

package direct

import (
	"encoding/binary"
	"maps"
	"net"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

func TestNoisyNeighbor(t *testing.T) {
	noisy, quiet := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	// The node is the router, which drops what it gets.
	node, otherVIP := nodeAddress(200), vip.Next()

	t.Run("Fragments", func(t *testing.T) {
		const setSize, extra, datagrams = 65535, 2000, 20
		// The control is a second heavy client, which must lose datagrams.
		late := netip.MustParseAddr("192.0.2.3")
		b := newTestbed(t)
		config := configFor("shop", vip, node)
		maps.Copy(config.Tenants, configFor("bank", otherVIP, node).Tenants)
		b.apply(config, epoch)
		b.send(vip, 1) // This resolves the addresses on both sides.
		sender := b.newForger()

		// Entries expire after fragmentTimeout, so a busy machine may need another attempt to fill the set.
		for range 10 {
			for n := range setSize {
				sender.send(netip.AddrPortFrom(noisy, 1), vip, uint16(n+1), true)
			}
			for n := range uint16(extra) {
				sender.send(netip.AddrPortFrom(late, 1), vip, n+1, true)
			}
			for id := range uint16(datagrams) {
				sender.send(netip.AddrPortFrom(quiet, 1), vip, id+1, true)
				sender.send(netip.AddrPortFrom(quiet, 1), otherVIP, id+1, true)
			}

			recorded := map[[2]netip.Addr]int{}
			for key := range b.read(b.layout.v4.fragments) {
				recorded[[2]netip.Addr{netip.AddrFrom4([4]byte([]byte(key))), netip.AddrFrom4([4]byte([]byte(key[4:])))}]++
			}
			if recorded[[2]netip.Addr{late, vip}] > extra/2 {
				time.Sleep(2 * fragmentTimeout)
				continue
			}
			for _, to := range []netip.Addr{vip, otherVIP} {
				if got := recorded[[2]netip.Addr{quiet, to}]; got != datagrams {
					t.Errorf("%d of the quiet client's %d datagrams to %s can pass", got, datagrams, to)
				}
			}
			return
		}
		t.Error("the heavy clients have not reached a limit")
	})

	t.Run("FlowCache", func(t *testing.T) {
		const size = 200
		b := newTestbed(t)
		config := configFor("shop", vip, node)
		config.Tenants["shop"].Limits = lb.Limits{Connections: size}
		b.apply(config, epoch)
		c, sender := onlyCache(b.Forwarder), b.newForger()
		cached := func(client netip.Addr, flows int) (n int) {
			for port := range uint16(flows) {
				sender.send(netip.AddrPortFrom(client, 1+port), vip, 0, false)
			}
			b.check(b.layout.Elements(b.reads, c.flows, func(e nft.Element) {
				if c.family.decodeFlowKey(e.Key).client.Addr() == client {
					n++
				}
			}))
			return n
		}
		b.send(vip, 1)

		if held, control := cached(noisy, 2*size), cached(quiet, 10); held != size-1 || control != 0 {
			t.Fatalf("before a scan, the clients have %d and %d cached flows", held, control)
		}
		b.scanner.maintain(time.Now())
		b.scanner.scan(c, time.Now())
		if held, got := cached(noisy, 2*size), cached(quiet, 10); held != (size-1)*4/5 || got != 10 {
			t.Errorf("after a scan, the clients have %d and %d cached flows", held, got)
		}

		_, err := b.scanner.shareCache(c, nil, time.Now())
		b.check(err)
		if got := b.read(c.heavy); len(got) > 0 {
			t.Errorf("%d clients without flows are still heavy", len(got))
		}
	})
}

// forger sends IPv4 packets with any source from the router.
type forger struct {
	*testbed
	fd int
}

func (b *testbed) newForger() forger {
	f := forger{testbed: b}
	b.check(b.router.Do(func() (err error) {
		f.fd, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
		return err
	}))
	b.t.Cleanup(func() { unix.Close(f.fd) })
	return f
}

// send sends a datagram to port 53, or only its first fragment.
func (f forger) send(from netip.AddrPort, to netip.Addr, id uint16, isFragment bool) {
	const headerLen, udpLen, ttl, moreFragments = 20, 8, 64, 0x20
	packet := make([]byte, headerLen+udpLen)
	packet[0], packet[8], packet[9] = 0x45, ttl, unix.IPPROTO_UDP
	binary.BigEndian.PutUint16(packet[4:], id)
	if isFragment {
		packet[6] = moreFragments
	}
	copy(packet[12:], from.Addr().AsSlice())
	copy(packet[12+net.IPv4len:], to.AsSlice())

	binary.BigEndian.PutUint16(packet[headerLen:], from.Port())
	binary.BigEndian.PutUint16(packet[headerLen+2:], 53)
	binary.BigEndian.PutUint16(packet[headerLen+4:], udpLen)
	f.check(unix.Sendto(f.fd, packet, 0, &unix.SockaddrInet4{Addr: to.As4()}))
}
