package proxy

import (
	"context"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/backoff"
)

// fenceReadTimeout limits how long a starting proxy waits to learn from the hub whether the proxy
// was taken out of service (spec.fenced). After that, the proxy serves the configuration saved on
// disk.
const fenceReadTimeout = 10 * time.Second

const fenceRetryDelay = 50 * time.Millisecond

// startFenceCheck asks the hub whether this proxy was taken out of service (spec.fenced) while it
// was stopped, in which case its saved addresses may now belong to others. The returned channel is
// closed when the hub answers, is unreachable for initialSyncTimeout, or exceeds fenceReadTimeout.
func (l *loop) startFenceCheck(ctx context.Context) <-chan struct{} {
	answered, done := make(chan struct{}), make(chan struct{})
	var reached atomic.Bool
	ctx, cancel := context.WithTimeout(ctx, fenceReadTimeout)
	go func() {
		for tries := 0; ctx.Err() == nil; tries++ {
			if l.readFence(ctx, &reached) {
				close(answered)
				return
			}
			backoff.Sleep(ctx, l.o.env.retryDelay(fenceRetryDelay, initialSyncTimeout, tries))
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
		l.log.Warn("hub is responding slowly; waiting to learn whether this proxy was taken out of service (spec.fenced) before serving the saved configuration", "timeout", fenceReadTimeout)
		select {
		case <-answered:
		case <-ctx.Done():
		}
	}()
	return done
}

// readFence asks the hub whether this proxy was taken out of service (spec.fenced) and stores the
// answer in l.self. It reports whether the request succeeded, and sets reached as soon as it
// connects to the hub.
func (l *loop) readFence(ctx context.Context, reached *atomic.Bool) bool {
	generation, _ := l.inbox.Generation()
	px, err := l.o.Hub.GetProxy(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectDone: func(_, _ string, err error) {
			if err == nil {
				reached.Store(true)
			}
		},
		GotConn: func(httptrace.GotConnInfo) { reached.Store(true) },
	}), l.o.Name)
	if watch.IsProxyNotFound(err, l.o.Name) {
		return true
	}
	if err != nil {
		l.log.Debug("failed to read Proxy", "err", err)
		return false
	}
	return l.self.ObserveFence(generation, px)
}
