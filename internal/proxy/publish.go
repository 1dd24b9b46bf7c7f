package proxy

import (
	"slices"

	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
)

// heldUpdate is an Update that waits for the HTTP data plane.
type heldUpdate struct {
	report.Update
	// awaited is the HTTP request that must be confirmed first.
	awaited int
	// httpFrontends lists the changes that the announcer learns of when the wait ends.
	httpFrontends []lb.FrontendChange
}

// publish passes l.state and the changes that led to it to the announcer, and then to the reporter.
// Layer 4 frontends are announced at once. The rest waits until the HTTP data plane has confirmed its
// changes, or their grace period ends.
func (l *loop) publish(update report.Update, changes lb.Changes) {
	l.held = append(l.held, heldUpdate{Update: update, awaited: l.unconfirmed.awaited, httpFrontends: changes.HTTPFrontends})
	due := l.takeDueUpdates()

	l.unannounced = append(l.unannounced, changes.Frontends...)
	for _, held := range due {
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

// merge combines Updates into one that also describes the HTTP data plane.
func (l *loop) merge(due []heldUpdate) report.Update {
	var merged report.Update
	for _, held := range due {
		merged.Merge(held.Update)
	}

	merged.State = l.withHTTPResults(merged.State)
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
