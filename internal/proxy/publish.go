package proxy

import (
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"k8s.io/apimachinery/pkg/util/sets"
)

// heldUpdate is an Update that waits for the HTTP data plane.
type heldUpdate struct {
	report.Update
	// awaited is the HTTP request that must be confirmed first.
	awaited int
	// The announcer learns of these changes when the wait ends.
	layer4Frontends, httpFrontends []lb.FrontendChange
}

// publish passes l.state and the changes that led to it to the announcer, and then to the reporter.
// Layer 4 frontends are announced at once, unless their address has a held change. The rest waits
// until the HTTP data plane has confirmed its changes, or their grace period ends.
func (l *loop) publish(update report.Update, changes lb.Changes) {
	l.held = append(l.held, heldUpdate{Update: update, awaited: l.unconfirmed.awaited, httpFrontends: changes.HTTPFrontends})
	l.queueLayer4Frontends(changes.Frontends)

	due := l.takeDueUpdates()
	for _, held := range due {
		l.unannounced = append(l.unannounced, held.layer4Frontends...)
		l.queueHTTPFrontends(held.httpFrontends)
	}
	if len(due) > 0 {
		l.ready.Store(true)
	}
	l.announce()

	if len(due) > 0 {
		l.reporter.Submit(l.merge(due))
	}
}

// flush saves everything that was applied to the checkpoint, including the held Updates. The loop and
// the reporter must have stopped.
func (l *loop) flush() {
	if len(l.held) > 0 {
		l.reporter.Submit(l.merge(l.held))
		l.held = nil
	}
	l.reporter.Flush()
}

// queueLayer4Frontends adds each change to the next announcement, or to the newest held Update if its
// address has a held change. Otherwise, replacing an address's last layer 4 frontend with an HTTP one
// would withdraw the address in between.
func (l *loop) queueLayer4Frontends(changes []lb.FrontendChange) {
	if len(changes) == 0 {
		return
	}
	heldAddresses := sets.New[netip.Addr]()
	for _, held := range l.held {
		for _, change := range slices.Concat(held.layer4Frontends, held.httpFrontends) {
			heldAddresses.Insert(change.ID.Address)
		}
	}

	newest := &l.held[len(l.held)-1]
	for _, change := range changes {
		if heldAddresses.Has(change.ID.Address) {
			newest.layer4Frontends = append(newest.layer4Frontends, change)
		} else {
			l.unannounced = append(l.unannounced, change)
		}
	}
}

// merge combines Updates into one that also describes the HTTP data plane and the announcer.
func (l *loop) merge(due []heldUpdate) report.Update {
	var merged report.Update
	for _, held := range due {
		merged.Merge(held.Update)
	}

	merged.State = l.withHTTPResults(merged.State)
	if l.o.Announcer != nil {
		// The report that confirms a frontend must already say that its address is not announced.
		merged.State.Failures = l.o.Announcer.Failures(l.applied, merged.State.Failures)
	}
	if due[len(due)-1].awaited <= l.unconfirmed.confirmed {
		l.unconfirmed.confirmRoutes(merged.State)
	} else {
		l.unconfirmed.addExceptions(merged.State)
	}
	return merged
}

func (l *loop) takeDueUpdates() []heldUpdate {
	n := len(l.held)
	if l.unconfirmed.inGracePeriod() {
		n = slices.IndexFunc(l.held, func(held heldUpdate) bool { return held.awaited > l.unconfirmed.confirmed })
	}
	due := l.held[:n]
	l.held = slices.Clone(l.held[n:])
	return due
}

// withHTTPResults returns a copy of s that also describes the HTTP data plane.
func (l *loop) withHTTPResults(s *report.State) *report.State {
	out := *s
	out.Rejected = slices.Concat(s.Rejected, l.http.problems)
	out.Observation = s.Observation.Add(l.http.dataplane.Observe())
	out.HTTPError = l.http.err
	return &out
}
