package nftables

import (
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
)

// A count of zero means that a drain is complete, so it must not be reported before the first scan
// or after an interrupted scan.
func TestZeroCountRequiresCompleteScan(t *testing.T) {
	now := time.Now()
	member := lb.MemberKey{UID: "m", Address: netip.MustParseAddr("192.0.2.1")}
	key := leaverKey{address: member.Address}
	at := closerKey{socket: lb.Socket{Address: netip.MustParseAddr("198.51.100.1"), Protocol: lb.TCP, Port: 80}}
	frontend := lb.FrontendID{Address: at.socket.Address, Port: 80}
	d := &Dataplane{leaving: newLeaving(), byMark: map[mark]*spread{}, changed: make(chan struct{}, 1)}
	d.observation.Store(&dataplane.Observation{})
	d.leaving.leavers[key] = &leaver{tenant: "t", member: member, since: now}
	d.leaving.closers[at] = &closer{closerKey: at, id: frontend, since: now}
	free := &spread{mark: markBase}
	d.byMark[free.mark] = free
	d.publish()
	shows := func(when string, want int64) {
		t.Helper()
		o := d.Observe()
		if n := o.Draining["t"][member]; n != want {
			t.Errorf("%s: got %d target connections, want %d", when, n, want)
		}
		if n := o.Closing[frontend]; n != want {
			t.Errorf("%s: got %d frontend connections, want %d", when, n, want)
		}
	}
	sweeps := func(n int64, interrupted bool) found {
		s := &sweep{d: d, now: now, missing: interrupted, leavers: map[leaverKey]int64{key: n}, closers: map[closerKey]int64{at: n}, perMark: map[mark]int64{free.mark: n}}
		return s.end()
	}
	shows("before the first scan", 1)
	for range 2 * quietSweeps {
		if f := sweeps(0, true); !f.active {
			t.Error("no scan is scheduled after an interrupted scan")
		}
	}
	shows("after interrupted empty scans", 1)
	sweeps(8, false)
	shows("after a complete scan", 8)
	for range 2 * quietSweeps {
		sweeps(0, true)
	}
	shows("after more interrupted empty scans", 8)
	if free.quiet != 0 {
		t.Error("interrupted scans counted toward freeing the mark")
	}
	sweeps(3, true)
	shows("after an interrupted scan with connections", 3)
	sweeps(0, false)
	shows("after a complete empty scan", 0)
}
