package proxy

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
)

// publish passes l.state and the changes that led to it to the announcer, and then to the reporter.
// Layer 4 frontends are announced at once, unless their address has a held change. The rest waits
// until the HTTP data plane has confirmed its changes, or their grace period ends.
func (l *loop) publish(update report.Update, changes lb.Changes) {
	l.queue.hold(update, changes, l.unconfirmed.awaited)

	due := l.queue.takeDue(l.unconfirmed)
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
	if held := l.queue.takeAll(); len(held) > 0 {
		l.reporter.Submit(l.merge(held))
	}
	l.reporter.Flush()
}

// merge combines the Updates whose wait has ended into one for the reporter, and adds the results of the HTTP
// data plane and the announcer. If their HTTP changes are still unconfirmed, it lists those as exceptions.
// due must not be empty.
func (l *loop) merge(due []heldUpdate) report.Update {
	var merged report.Update
	for _, held := range due {
		merged.Merge(held.Update)
	}

	merged.State = l.withHTTPResults(merged.State)
	if l.o.Announcer != nil {
		// The report that confirms a frontend must already say that its address is not announced.
		merged.State.Failures = l.o.Announcer.Failures(l.layer4.applied, merged.State.Failures)
	}
	if due[len(due)-1].awaited <= l.unconfirmed.confirmed {
		l.unconfirmed.confirmRoutes(merged.State)
	} else {
		l.unconfirmed.addExceptions(merged.State)
	}
	return merged
}

// withHTTPResults returns a copy of s that also describes the HTTP data plane.
func (l *loop) withHTTPResults(s *report.State) *report.State {
	out := *s
	out.Rejected = slices.Concat(s.Rejected, l.http.problems)
	out.Observation = s.Observation.Add(l.http.dataplane.Observe())
	out.HTTPError = l.http.err
	return &out
}
