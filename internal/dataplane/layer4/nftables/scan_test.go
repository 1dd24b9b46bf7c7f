package nftables

import (
	"net/netip"
	"testing"
	"time"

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
	model := newEmptyModel()
	drains := newDrainTracker(model.vips, nil)
	drains.targets[key] = &drainingTarget{tenant: "t", target: targetID, since: now}
	drains.routes[at] = &drainingRoute{drainingRouteKey: at, id: frontend, since: now}
	free := &slotTable{mark: markBase}
	model.slotTables.byMark[free.mark] = free
	drains.publish(model)
	expectCount := func(when string, want int64) {
		t.Helper()
		o := drains.observation.Load()
		if n := o.Draining["t"][targetID]; n != want {
			t.Errorf("%s: got %d target connections, want %d", when, n, want)
		}
		if n := o.Closing[frontend]; n != want {
			t.Errorf("%s: got %d frontend connections, want %d", when, n, want)
		}
	}
	runScan := func(n int64, interrupted bool) scanResult {
		s := newScan(now, model, drains, nil, nil)
		s.incompleteDump = interrupted
		s.drainingTargets[key] = n
		s.drainingRoutes[at] = n
		s.perMark[free.mark] = n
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
