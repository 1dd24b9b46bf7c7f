package proxy

import (
	"context"
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// stopDuringHTTPUpdate makes a change while the HTTP data plane hangs, stops the proxy within the grace
// period, and reads its checkpoint.
func stopDuringHTTPUpdate(t *testing.T, change func(*httpFixture)) (*checkpoint.Checkpoint, error) {
	dir := t.TempDir()
	w := newHTTPFixture(t)
	w.start(dir)
	w.sync()
	w.http.hang()
	w.changeRoute()
	synctest.Wait()

	change(w)
	synctest.Wait()
	w.stop()
	return checkpoint.Read(checkpoint.OS{}, dir, "edge-1")
}

func TestShutdownSavesChangesThatWaitForHTTPDataplane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		saved, err := stopDuringHTTPUpdate(t, func(w *httpFixture) {
			l, a := proxytest.LoadBalancer("db", "redis", newAddress)
			w.set(l)
			w.set(a)
		})
		if err != nil {
			t.Fatal(err)
		}
		if n := len(saved.Objects[watch.LoadBalancers]); n != 3 {
			t.Errorf("the checkpoint has %d LoadBalancers, want 3", n)
		}
	})
}

func TestShutdownRemovesCheckpointOfFenceThatWaitsForHTTPDataplane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := stopDuringHTTPUpdate(t, func(w *httpFixture) { w.fence(&v1alpha1.Fence{By: "admin", Reason: "test"}) })
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("reading the checkpoint: got %v, want ErrNotExist", err)
		}
	})
}

// exitRecorder records why the proxy stopped announcing.
type exitRecorder struct {
	Announcer
	exits []Exit
}

func (r *exitRecorder) Start(func() bool) func(Exit) {
	return func(exit Exit) { r.exits = append(r.exits, exit) }
}

// The caller removes the rules as soon as Run returns.
func TestRemovedProxyWithdrawsBeforeRunReturns(t *testing.T) {
	for cause, want := range map[error]Exit{ErrRemoved: ExitDecommissioned, context.Canceled: ExitStopped} {
		synctest.Test(t, func(t *testing.T) {
			w := newHTTPFixture(t)
			announcer := &exitRecorder{Announcer: w.announcer}
			w.configure = func(o *Options) { o.HTTP, o.Announcer = w.http, announcer }
			w.newProcess("")
			ctx, cancel := context.WithCancelCause(t.Context())
			done := make(chan error, 1)
			go func() { done <- w.proxy.Run(ctx) }()
			w.sync()

			cancel(cause)

			if err := <-done; err != nil || len(announcer.exits) != 1 || announcer.exits[0] != want {
				t.Errorf("%v: got exits %v and error %v, want exit %v", cause, announcer.exits, err, want)
			}
		})
	}
}
