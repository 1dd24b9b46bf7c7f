package proxy

import (
	"context"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
)

// role is a process's part in a hot restart, in which a new proxy process takes over the sockets of
// the old one.
type role int

const (
	// coldStarted means that no other process was running at startup.
	coldStarted role = iota
	// hotStarted means that this process was started to take over from a running one.
	hotStarted
	// replaced means that a newer process has taken over. The loop keeps applying changes for the
	// connections that are still open, but runs no health checks and reports nothing.
	replaced
)

// restartState is the part of the loop's state that hot restarts use.
type restartState struct {
	// first is closed once the loop has applied its first configuration to the data plane.
	first chan struct{}
	// calls carries functions that the loop runs between reconciles.
	calls chan func()
	role  role
	// These fields provide the health of targets whose health checks have not run yet.
	// inheritedHealth holds results from before the restart. presumedHealth holds the assumed health
	// of new targets and of targets whose health check settings changed.
	inheritedHealth, presumedHealth lb.Health
	inheritedUntil                  time.Time
}

func newRestartState() restartState {
	return restartState{first: make(chan struct{}), calls: make(chan func())}
}

// do runs f in the loop's goroutine and waits for it. It returns false if ctx is done first.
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

// pause blocks the loop until release is called or ctx is done. The caller may access the loop's
// fields in the meantime. ok is false if ctx is done before the loop pauses.
func (l *loop) pause(ctx context.Context) (release func(), ok bool) {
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

// markReplaced stops health checks and reporting after a hot restart. The loop must be paused.
func (l *loop) markReplaced() {
	l.role = replaced
	l.o.Checker.SetProbes(nil)
}

func (l *loop) submit(p report.Update) {
	if l.role != replaced {
		l.reporter.Submit(p)
	}
}
