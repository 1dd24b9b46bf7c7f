package nftables

import (
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/direct"
	"fairlead.dev/fairlead/internal/model/lb"
)

// A connection count of zero means that a drain is complete, so it must not be reported before the
// first conntrack scan or after an interrupted one.
func TestZeroCountRequiresCompleteScan(t *testing.T) {
	now := time.Now()
	targetID := lb.TargetKey{UID: "m", Address: netip.MustParseAddr("192.0.2.1")}
	key := drainingTargetKey{address: targetID.Address}
	at := drainingRouteKey{socket: lb.Socket{Address: netip.MustParseAddr("198.51.100.1"), Protocol: lb.TCP, Port: 80}}
	frontend := lb.FrontendID{Address: at.socket.Address, Port: 80}
	d := &Dataplane{drains: newDrainState(), byMark: map[mark]*slotTable{}, changed: make(chan struct{}, 1)}
	d.direct = direct.New(direct.Options{})
	d.observation.Store(&dataplane.Observation{})
	d.drains.drainingTargets[key] = &drainingTarget{tenant: "t", target: targetID, since: now}
	d.drains.drainingRoutes[at] = &drainingRoute{drainingRouteKey: at, id: frontend, since: now}
	free := &slotTable{mark: markBase}
	d.byMark[free.mark] = free
	d.publish()
	expectCount := func(when string, want int64) {
		t.Helper()
		o := d.Observe()
		if n := o.Draining["t"][targetID]; n != want {
			t.Errorf("%s: got %d target connections, want %d", when, n, want)
		}
		if n := o.Closing[frontend]; n != want {
			t.Errorf("%s: got %d frontend connections, want %d", when, n, want)
		}
	}
	runScan := func(n int64, interrupted bool) scanResult {
		s := &scan{d: d, now: now, incompleteDump: interrupted, drainingTargets: map[drainingTargetKey]int64{key: n}, drainingRoutes: map[drainingRouteKey]int64{at: n}, perMark: map[mark]int64{free.mark: n}}
		return s.finish()
	}
	expectCount("before the first scan", 1)
	for range 2 * requiredEmptyScans {
		if f := runScan(0, true); !f.active {
			t.Error("no scan is scheduled after an interrupted scan")
		}
	}
	expectCount("after interrupted empty scans", 1)
	runScan(8, false)
	expectCount("after a complete scan", 8)
	for range 2 * requiredEmptyScans {
		runScan(0, true)
	}
	expectCount("after more interrupted empty scans", 8)
	if free.emptyScans != 0 {
		t.Error("interrupted scans counted toward freeing the mark")
	}
	runScan(3, true)
	expectCount("after an interrupted scan with connections", 3)
	runScan(0, false)
	expectCount("after a complete empty scan", 0)
}
