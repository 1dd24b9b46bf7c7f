package membership

import (
	"crypto/ecdh"
	"crypto/rand"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

var subnet = netip.MustParsePrefix("192.0.2.0/24")

// node is a proxy in a simulated network without delay.
type node struct {
	*Group
	Peer
	key   *ecdh.PrivateKey
	local Local
	ring  string
	// A stopped node's host still answers probes. An unplugged node's does not.
	stopped, unplugged bool
	// A muted node receives packets, but its own are lost.
	muted bool
}

type network []*node

func newNetwork(t testing.TB, names ...string) (w network) {
	for i, name := range names {
		key, err := ecdh.X25519().GenerateKey(rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		w = append(w, &node{
			Peer: Peer{Name: name, PublicKey: key.PublicKey().Bytes(), Address: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})},
			key:  key, local: Local{Status: Ready, Assessment: &Assessment{}},
		})
	}
	for _, n := range w {
		w.start(n)
	}
	w.tick(10)
	return w
}

func (w network) start(n *node) {
	relay := func(others []Peer) bool {
		n.ring = n.Name
		for _, p := range others {
			n.ring += p.Name
		}
		return true
	}
	n.stopped = false
	n.Group = NewGroup(Options{
		Name:             n.Name,
		Key:              n.key,
		Subnet:           subnet,
		ForwardsInKernel: true,
		Recovery:         &Recovery{},
		Relay:            relay,
		TestAll:          func() {},
		Addresses:        func() []netip.Addr { return nil },
	})
	w.configure(n)
}

func (w network) configure(n *node) {
	var peers []Peer
	for _, other := range w {
		if other != n {
			peers = append(peers, other.Peer)
		}
	}
	n.Configure(100*time.Millisecond, peers, false)
}

func (w network) at(a netip.Addr) *node { return w[a.As4()[3]] }

func (w network) send(from *node, p *Packet) {
	if to := w.at(p.To); !from.unplugged && !from.muted && !to.unplugged && !to.stopped {
		if reply, _ := to.Receive(p.Data); reply != nil {
			w.send(to, reply)
		}
	}
}

func (w network) tick(times int) {
	for _, n := range slices.Repeat(w, times) {
		if n.stopped {
			continue
		}
		r := n.Tick(n.local)
		for _, p := range r.Send {
			w.send(n, &p)
		}
		for _, a := range r.Probe {
			if to := w.at(a); !n.unplugged && !n.muted && !to.unplugged && !to.muted {
				n.HostAnswered(a)
			}
		}
	}
}

func expect(t *testing.T, n *node, announcers, ring string) {
	t.Helper()
	if got := strings.Join(n.Announcers(), ""); got != announcers || n.ring != ring {
		t.Fatalf("%s sees announcers %q and ring %q, want %q and %q", n.Name, got, n.ring, announcers, ring)
	}
}

func TestDeadHostLosesAddressesAndRelaysBeforeItRegainsThem(t *testing.T) {
	w := newNetwork(t, "a", "b", "c")
	expect(t, w[1], "abc", "bca")
	w[0].unplugged = true
	w.tick(2)
	expect(t, w[1], "abc", "bca")
	w.tick(1)
	expect(t, w[1], "bc", "bc")

	w[0].unplugged, w[0].ring = false, ""
	w.start(w[0])
	for range 20 {
		if w.tick(1); slices.Contains(w[0].Announcers(), "a") && w[0].ring+w[1].ring+w[2].ring != "abcbcacab" {
			t.Fatal("a announces before all proxies have installed the ring")
		}
	}
	expect(t, w[1], "abc", "bca")
}

func TestOneWayPartitionDoesNotFlap(t *testing.T) {
	w := newNetwork(t, "a", "b")
	w[0].muted = true
	w.tick(10)
	for range 600 {
		w.tick(1)
		expect(t, w[0], "ab", "ab")
		expect(t, w[1], "b", "b")
	}
}

func TestRestartMovesNothing(t *testing.T) {
	w := newNetwork(t, "a", "b", "c")
	w[0].stopped = true
	for i := range 40 {
		if i == 20 {
			w.start(w[0])
		}
		w.tick(1)
		expect(t, w[1], "abc", "bca")
	}
}

func TestStoppedProcessStaysInRing(t *testing.T) {
	for inKernel, ticks := range map[bool]int{true: 31, false: 4} {
		w := newNetwork(t, "a", "b", "c")
		w[0].self.ForwardsInKernel = inKernel
		w.tick(1)
		w[0].stopped = true
		w.tick(ticks)
		expect(t, w[1], "bc", "bca")
		w.start(w[1])
		w.tick(110)
		expect(t, w[1], "bc", "bca")
		if missing := w[1].Missing(); len(missing) != 1 || missing[0].Name != "a" {
			t.Errorf("got missing peers %v, want a", missing)
		}
	}
}

func TestFittestProxiesAnnounce(t *testing.T) {
	w := newNetwork(t, "a", "b")
	for _, c := range []struct {
		a, b Status
		want string
	}{{Draining, Ready, "b"}, {Degraded, Ready, "b"}, {Degraded, Draining, "a"}, {Draining, Draining, "ab"}, {Stopped, Stopped, ""}} {
		w[0].local.Status, w[1].local.Status = c.a, c.b
		w.tick(2)
		expect(t, w[0], c.want, "ab")
		expect(t, w[1], c.want, "ba")
	}
}

func TestFailedAddressMovesAlone(t *testing.T) {
	w := newNetwork(t, "a", "b")
	failed := netip.MustParseAddr("192.0.2.100")
	w[0].local.Assessment = &Assessment{Rejected: []netip.Addr{failed}}
	w.tick(2)
	for _, n := range w {
		if got := n.Candidates(failed); !slices.Equal(got, []string{"b"}) || len(n.Candidates(failed.Next())) != 2 {
			t.Errorf("%s has candidates %v, want only b for the failed address", n.Name, got)
		}
	}
}

func TestOutdatedProxyYields(t *testing.T) {
	w := newNetwork(t, "a", "b")
	w[1].local.Version.ResourceVersion = 5
	w.tick(30)
	expect(t, w[0], "ab", "ab") // The addresses are the same.
	w[1].local.Digest = 1
	w.tick(10)
	expect(t, w[0], "ab", "ab") // A short lag is normal.
	w.tick(20)
	expect(t, w[0], "b", "ab")
	w.start(w[0])
	for range 20 {
		if w.tick(1); slices.Contains(w[0].Announcers(), "a") {
			t.Fatal("a announces from an outdated checkpoint")
		}
	}
	w[0].local.Version = w[1].local.Version // The proxies now differ for another reason.
	w.tick(2)
	w[1].local.Version.ResourceVersion++
	w.tick(30)
	expect(t, w[1], "ab", "ba")
}

func TestPeersTellFencedProxy(t *testing.T) {
	w := newNetwork(t, "a", "b")
	for _, w[0].Fenced = range []bool{true, false} {
		w.configure(w[1])
		w.tick(25)
		if stopped := w[0].Status() == Stopped; stopped != w[0].Fenced {
			t.Fatalf("fenced is %t, but the status is %s", w[0].Fenced, w[0].Status())
		}
	}
	expect(t, w[1], "ab", "ba")
}

func TestReceiveDropsForgedAndReplayedPackets(t *testing.T) {
	w := newNetwork(t, "a", "b")
	a, b := w[0], w[1]
	drops := func(what string, to *node, packet []byte, want error) {
		t.Helper()
		if _, err := to.Receive(packet); !errors.Is(err, want) {
			t.Errorf("%s: got error %v, want %v", what, err, want)
		}
	}
	packet := a.Tick(a.local).Send[0].Data
	changed := slices.Clone(packet)
	changed[20]++
	drops("changed", b, changed, ErrBadSignature)
	drops("truncated", b, packet[:40], ErrMalformed)
	drops("reflected", a, packet, ErrUnknownSender)
	drops("original", b, packet, nil)
	drops("repeated", b, packet, ErrReplayed)
	w.start(a)
	w.tick(5)
	drops("from the sender's last process", b, packet, ErrUnconfirmed)
	w.start(b)
	drops("for the recipient's last process", b, packet, ErrUnconfirmed)
}

func FuzzReceive(f *testing.F) {
	w := newNetwork(f, "a", "b")
	w[0].local.Assessment = &Assessment{Rejected: []netip.Addr{subnet.Addr()}}
	f.Add(w[0].Tick(w[0].local).Send[0].Data)
	w.tick(1)
	f.Fuzz(func(t *testing.T, packet []byte) {
		if _, err := w[1].Receive(packet); err == nil {
			t.Error("accepted a packet that no peer has just sent")
		}
		if h, err := parse(packet); err == nil && len(key{}.seal(h)) != len(packet) {
			t.Error("the packet has another length after encoding it again")
		}
	})
}
