package proxy

import (
	"context"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
)

// role is the part that a process plays in hot restarts.
type role int

const (
	// coldStarted means that no other process was running at startup.
	coldStarted role = iota
	// hotStarted means that this process takes over, or took over, from another.
	hotStarted
	// replaced means that a newer process has taken over. The loop keeps applying changes for the
	// connections that are still open, but runs no health checks and reports nothing.
	replaced
)

// hand is what a loop needs to take over, and to hand over.
type hand struct {
	// first is closed after the first Apply.
	first chan struct{}
	// calls are made between two turns.
	calls chan func()
	role  role
	// before are the predecessor's findings, carried those of checks that others took the place of, until this process has
	// its own.
	before, carried lb.Health
	beforeUntil     time.Time
}

func newHand() hand { return hand{first: make(chan struct{}), calls: make(chan func())} }

// do runs f between two turns, and returns after it; false: ctx or the loop ended before.
func (l *loop) do(ctx context.Context, f func()) bool {
	done := make(chan struct{})
	select {
	case l.calls <- func() { defer close(done); f() }:
		<-done
		return true
	case <-ctx.Done():
		return false
	}
}

// hold has the loop stand still between two turns until release is called or
// ctx ends. Meanwhile its fields are the caller's. false: ctx ended before.
func (l *loop) hold(ctx context.Context) (release func(), ok bool) {
	held, released := make(chan struct{}), make(chan struct{})
	select {
	case l.calls <- func() {
		close(held)
		select {
		case <-released:
		case <-ctx.Done():
		}
	}:
		<-held
		return sync.OnceFunc(func() { close(released) }), true
	case <-ctx.Done():
		return nil, false
	}
}

// follow has the loop, while it is held, care from now on for what is open only.
func (l *loop) follow() {
	l.role = replaced
	l.o.Checker.SetProbes(nil)
}

// tell hands p to the reporter, while there is one.
func (l *loop) tell(p report.Update) {
	if l.role != replaced {
		l.reporter.Submit(p)
	}
}
