package announce

import (
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/announce/handshake"
	"fairlead.dev/fairlead/internal/announce/membership"
)

func TestPathTestsForgetUnansweredRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tests := newPathTests(new(sync.Mutex), &process{node: &node{lan: &lan{}}}, slog.New(slog.DiscardHandler))
		peer := tester{name: "b", group: membership.NewGroup(membership.Options{})}
		canTest := func(netip.Prefix) bool { return true }
		interval := func() time.Duration { return time.Second }
		started := time.Now()

		_, tested := tests.run(t.Context(), peer, netip.AddrPortFrom(address4, 80), canTest, interval)

		if tested || len(tests.awaited) > 0 {
			t.Errorf("got tested %t and %d awaited results, want false and 0", tested, len(tests.awaited))
		}
		if got, want := time.Since(started), handshake.Timeout+pathResultTicks*time.Second; got != want {
			t.Errorf("waited for %s, want %s", got, want)
		}
	})
}

func TestPeerSendsRequestedDatagram(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, address := l.startPair()
		for _, port := range []uint16{80, 81} { // The peer sends only to the ports that it serves.
			a.process.coordinator.RequestDatagram(netip.AddrPortFrom(address, port), func(netip.Addr) bool { return true })
			l.settle()
		}
		if a.datagrams != 1 {
			t.Errorf("the peer has sent %d datagrams, want 1", a.datagrams)
		}
	})
}
