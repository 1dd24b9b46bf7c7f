package proxy

import (
	"context"
	"log/slog"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/backoff"
)

// fenceReadTimeout limits how long a starting proxy waits to learn from the hub whether the proxy
// was taken out of service (spec.fenced). After that, the proxy serves the configuration saved on
// disk.
const fenceReadTimeout = 10 * time.Second

const fenceRetryDelay = 50 * time.Millisecond

// fenceState owns the value of spec.fenced that the proxy enforces. Only the loop's goroutine uses it.
type fenceState struct {
	// unknown is true at startup until the proxy has read its spec.fenced field, which takes it out of
	// service. The saved configuration is not served until then.
	unknown bool
	// enforced is the value in effect. While it is set, the proxy serves nothing.
	enforced *v1alpha1.Fence
	// unverified is true until the proxy has checked that the hub was not restored or replaced.
	unverified bool
}

// update returns the spec.fenced value to enforce. Setting the field stops traffic
// immediately. Clearing it takes effect only once the proxy is in sync with the hub, so that it
// does not resume serving addresses that were reallocated in the meantime.
func (f *fenceState) update(self watch.SelfState, outOfSync bool) *v1alpha1.Fence {
	if self.Fence != nil || !outOfSync && self.Known && !f.unverified {
		f.enforced = self.Fence
	}
	return f.enforced
}

// fenceReader reads spec.fenced from the hub at startup, before the watches have delivered it. Its
// fields never change, so any goroutine may use it.
type fenceReader struct {
	name  string
	hub   watch.Hub
	inbox *watch.Inbox
	self  *watch.Self
	env   Environment
	log   *slog.Logger
}

// start asks the hub whether this proxy was taken out of service (spec.fenced) while it
// was stopped, in which case its saved addresses may now belong to others. The returned channel is
// closed when the hub answers, is unreachable for initialSyncTimeout, or exceeds fenceReadTimeout.
func (r fenceReader) start(ctx context.Context) <-chan struct{} {
	answered, done := make(chan struct{}), make(chan struct{})
	var reached atomic.Bool
	ctx, cancel := context.WithTimeout(ctx, fenceReadTimeout)
	go func() {
		for tries := 0; ctx.Err() == nil; tries++ {
			if r.read(ctx, &reached) {
				close(answered)
				return
			}
			backoff.Sleep(ctx, r.env.retryDelay(fenceRetryDelay, initialSyncTimeout, tries))
		}
	}()
	go func() {
		defer close(done)
		defer cancel()
		select {
		case <-answered:
			return
		case <-ctx.Done():
			return
		case <-time.After(initialSyncTimeout):
		}
		if !reached.Load() {
			return
		}
		r.log.Warn("hub is responding slowly; waiting to learn whether this proxy was taken out of service (spec.fenced) before serving the saved configuration", "timeout", fenceReadTimeout)
		select {
		case <-answered:
		case <-ctx.Done():
		}
	}()
	return done
}

// read asks the hub whether this proxy was taken out of service (spec.fenced), and stores the answer in r.self. It
// reports whether it has an answer; a missing Proxy is not fenced. An answer does not count if the hub was restored
// or replaced during the request. read sets reached as soon as it connects to the hub.
func (r fenceReader) read(ctx context.Context, reached *atomic.Bool) bool {
	hubRestores, _ := r.inbox.Generation()
	px, err := r.hub.GetProxy(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectDone: func(_, _ string, err error) {
			if err == nil {
				reached.Store(true)
			}
		},
		GotConn: func(httptrace.GotConnInfo) { reached.Store(true) },
	}), r.name)
	if watch.IsProxyNotFound(err, r.name) {
		return true
	}
	if err != nil {
		r.log.Debug("failed to read Proxy", "err", err)
		return false
	}
	return r.self.ObserveFence(hubRestores, px)
}
