package membership

import (
	"crypto/sha256"
	"encoding/hex"
	"net/netip"
	"strings"
	"testing"
)

// If this test fails, proxies of the previous version cannot read the heartbeats. See type heartbeat.
func TestHeartbeatLayoutIsStable(t *testing.T) {
	h := heartbeat{
		header: header{
			Session: 1, Seq: 2, Ack: 3, AckSeq: 4,
			Status: Stopped, ForwardsInKernel: true, Fenced: true,
			Ring: 5, View: 6, Digest: 7, Version: Version{Epoch: 8, ResourceVersion: 9},
			Reports: 10, ReportsAck: 11, Page: keyRange{Through: lastKey()},
		},
		extension: []byte{flagPathTests | flagBGPSession},
		reports:   []report{{Key: addressKey{12}, Stance: rejecting, Faults: 13, Margin: 14, Reserved: true}},
	}
	want := strings.Join(strings.Fields(`
		02 0f00000000000000
		0000000000000001 0000000000000002 0000000000000003 0000000000000004
		05 01 00 01 00
		0000000000000005 0000000000000006 0000000000000007 0000000000000008 0000000000000009
		000000000000000a 000000000000000b 00000000000000000000000000000000 ffffffffffffffffffffffffffffffff 01
		0c000000000000000000000000000000 03 000d 0e 01
		03`), "")

	packet := key{id: [8]byte{15}}.seal(h)
	if got := hex.EncodeToString(packet[:len(packet)-sha256.Size]); !strings.HasPrefix(got, want) {
		t.Errorf("got the packet\n%s\nwant it to start with\n%s", got, want)
	}
}

func TestFullHeartbeatFitsInPacket(t *testing.T) {
	full := heartbeat{reports: make([]report, reportsPerPage), extension: []byte{flagPathTests}}
	busy := peer{outbox: make([]PathMessage, maxQueuedMessages)}
	full.extension = append(full.extension, busy.takeOutbox()...)
	if size := len(key{}.seal(full)); size > MaxPacketSize {
		t.Errorf("a full heartbeat has %d bytes, want at most %d", size, MaxPacketSize)
	}
}

func TestHeartbeatOfLaterVersionIsAccepted(t *testing.T) {
	w := newNetwork(t, "a", "b")
	a, b := w[0], w[1]
	failed := netip.MustParseAddr("192.0.2.100")
	a.local.Assessment = &Assessment{Rejected: []netip.Addr{failed}}
	h, err := parse(a.Tick(a.local).Send[0].Data)
	if err != nil {
		t.Fatal(err)
	}

	h.extension = append(h.extension, "a field that is longer than a report"...)
	if _, err := b.Receive(a.peers[0].sendKey.seal(h)); err != nil {
		t.Fatal(err)
	}
	b.Tick(b.local)
	if got := b.Candidates(failed); len(got) != 1 {
		t.Errorf("got the candidates %v, want only b", got)
	}
}

func TestPeerWithoutExtensionCountsAsHavingNoBGPSession(t *testing.T) {
	w := newNetwork(t, "a", "b")
	a, b := w[0], w[1]
	a.local.HasBGPSession = true
	b.local.Status = Draining
	w.tick(2)
	if b.ShouldAdvertise(subnet.Addr()) {
		t.Fatal("b advertises although a has a session")
	}

	h, err := parse(a.Tick(a.local).Send[0].Data)
	if err != nil {
		t.Fatal(err)
	}
	h.extension = nil
	if _, err := b.Receive(a.peers[0].sendKey.seal(h)); err != nil {
		t.Fatal(err)
	}
	b.Tick(b.local)
	if !b.ShouldAdvertise(subnet.Addr()) {
		t.Error("b leaves its route to a")
	}
}

func TestPeerOfEarlierVersionGetsNoPathTests(t *testing.T) {
	a := newNetwork(t, "a", "b")[0]
	address := netip.MustParseAddr("192.0.2.100")
	if got := a.PathTesters(address); len(got) != 1 {
		t.Fatalf("got the testers %v, want b", got)
	}
	a.peers[0].last.extension = []byte{flagBGPSession}
	if got := a.PathTesters(address); len(got) != 0 {
		t.Errorf("got the testers %v, want none", got)
	}
}
