package proxy

import (
	"context"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/wake"
)

// Stepper runs a proxy without goroutines, so that a simulation can decide the order in which its components
// advance. The caller also delivers watch events to Inbox and Self. Options.Source and Names are not
// supported.
type Stepper struct {
	Inbox    *watch.Inbox
	Self     *watch.Self
	Verifier *recovery.Verifier
	Reporter *report.Reporter
	Lease    *report.Lease

	loop *loop
}

// NewStepper starts a proxy.
func NewStepper(ctx context.Context, o Options, env Environment) (*Stepper, error) {
	p := newProxy(o, env)
	l := p.load()
	return &Stepper{p.inbox, p.self, p.verifier, l.reporter, report.NewLease(l.reporter), l}, l.start(ctx)
}

// StepLoop reconciles once if an event is pending or a deadline has passed, and reports whether it did.
func (s *Stepper) StepLoop(ctx context.Context) bool {
	l := s.loop
	pending := wake.Pending(l.inbox.Changed(), l.self.WakeLoop) || wake.Due(l.due())
	if l.fence.unknown && (l.fenceReader().read(ctx, new(atomic.Bool)) || !time.Now().Before(l.syncDeadline)) {
		l.fence.unknown, pending = false, true
	}
	if wake.Pending(l.o.Checker.Changed()) {
		l.health.dirty, pending = true, true
	}
	if wake.Pending(l.o.Dataplane.Changed(), l.http.dataplane.Changed()) {
		l.observeDirty, pending = true, true
	}
	if pending {
		l.reconcile(ctx)
	}
	return s.stepHTTP(ctx) || pending
}

// stepHTTP handles one event of the HTTP updates, and reports whether there was one.
func (s *Stepper) stepHTTP(ctx context.Context) bool {
	l := s.loop
	switch {
	case len(l.http.results) > 0:
		l.onHTTPResult(ctx, <-l.http.results)
	case wake.Pending(l.http.dataplane.Stale()):
		l.onHTTPStale(ctx)
	case wake.Due(l.httpDue()):
		l.onHTTPDeadline(ctx)
	default:
		return false
	}
	return true
}

// Applied returns the proxy's state after the last data plane update, or the zero State if there
// has been none.
func (s *Stepper) Applied() report.State {
	if s.loop.state == nil {
		return report.State{}
	}
	return *s.loop.state
}
