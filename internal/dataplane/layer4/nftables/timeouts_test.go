package nftables

import (
	"math"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

func TestLongestIdleTimeoutFitsInConntrack(t *testing.T) {
	l := &layout{hasTimeouts: true}
	got := l.idleTimeoutOf(&lb.Frontend{ID: lb.FrontendID{Protocol: lb.TCP}, IdleTimeout: 720 * time.Hour})
	if got.seconds == 0 || got.seconds > math.MaxInt32/1000 {
		t.Errorf("got %d seconds, want between 1 and %d", got.seconds, math.MaxInt32/1000)
	}
}

func TestDrainKeepsHandshakesWithReusedAddress(t *testing.T) {
	to := netip.MustParseAddrPort("10.0.0.1:80")
	for wantDeleted, serving := range [][]netip.Addr{{to.Addr()}, nil} {
		model := newEmptyModel()
		model.slotTables.byMark[markBase] = &slotTable{have: serving}
		drains := newDrainTracker(model.vips, nil)
		drains.targets[drainingTargetKey{address: to.Addr()}] = &drainingTarget{}
		s := newScan(time.Now(), model, drains, nil, &silenceTracker{})
		s.visit(&flow{protocol: unix.IPPROTO_TCP, state: tcpSynSent, mark: markBase, replySource: to, target: to})
		if len(s.queue.toDelete) != wantDeleted {
			t.Errorf("with serving targets %v: deleted %d entries, want %d", serving, len(s.queue.toDelete), wantDeleted)
		}
	}
}
