package announce

import (
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

const (
	// neighborDelay is how long neighbors normally take to learn the new owners after a drain.
	neighborDelay = 2 * time.Second
	// quietPeriod is how long no new connection must arrive before traffic counts as stopped.
	quietPeriod = 5 * time.Second
)

// arrivals tracks the new connections that reach a drained proxy. A neighbor that ignores gratuitous ARP
// keeps sending them. Coordinator.mu guards it.
type arrivals struct {
	// drained is when the proxy gave up its last address, or zero if it is not drained.
	drained time.Time
	// packets is the sum of the rings' counters, and changed is when that last changed.
	packets uint64
	changed time.Time
}

// reset records that the proxy is not drained.
func (a *arrivals) reset() { *a = arrivals{} }

// record takes the sum of the rings' counters while the proxy is drained.
func (a *arrivals) record(packets uint64) {
	if a.drained.IsZero() {
		*a = arrivals{drained: time.Now(), changed: time.Now()}
	}
	if packets != a.packets {
		a.packets = packets
		a.changed = time.Now()
	}
}

// traffic reports whether neighbors still send new connections to a proxy that has handed over its addresses,
// for status.announcement.incomingTraffic. `kubectl fairlead drain proxy` waits until they have stopped. The
// result is "" if the proxy is not drained, or if it is too early to tell.
func (a *arrivals) traffic() v1alpha1.IncomingTraffic {
	switch {
	case a.drained.IsZero():
		return ""
	case time.Since(a.changed) >= quietPeriod:
		return v1alpha1.TrafficStopped
	case a.changed.Sub(a.drained) > neighborDelay:
		return v1alpha1.TrafficArriving
	default:
		return ""
	}
}
