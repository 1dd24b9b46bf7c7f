package proxy

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/proxy/control"
)

// departedClient returns a control connection that is closed. A listening socket would stop the clock
// of a synctest bubble.
func departedClient(t *testing.T) *control.Conn {
	dir := t.TempDir()
	listener, err := control.Listen(dir, "edge-1")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	conn, err := control.Dial(t.Context(), dir, "edge-1")
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	return conn
}

func TestDecommissionFailsOnlyIfHTTPDataplaneMayKeepServing(t *testing.T) {
	for name, c := range map[string]struct {
		external              bool
		latency, drainTimeout time.Duration
		wantErr               bool
	}{
		"confirmed late in the drain": {external: true, latency: 30 * time.Second, drainTimeout: time.Minute},
		"confirmed without a drain":   {external: true, latency: time.Second},
		"never confirmed":             {external: true, latency: time.Hour, drainTimeout: time.Minute, wantErr: true},
		"stopped by Close":            {latency: time.Hour, drainTimeout: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			request := &decommissionRequest{conn: departedClient(t), message: control.Message{Timeout: c.drainTimeout}}
			synctest.Test(t, func(t *testing.T) {
				w := newHTTPFixture(t)
				w.http.external = c.external
				w.newProcess(t.TempDir())
				l := w.proxy.load()

				ctx, stop := context.WithCancel(t.Context())
				var running sync.WaitGroup
				running.Go(func() { l.run(ctx) })
				running.Go(func() { l.reporter.Run(ctx) })
				running.Go(func() { w.proxy.verifier.Run(ctx) })
				w.sync()

				w.http.change(func() { w.http.latency = c.latency })
				w.proxy.decommission(ctx, request, l, nil)
				stop()
				running.Wait()
				l.flush()

				err := w.proxy.finishDecommission(ctx, request)
				if (err != nil) != c.wantErr {
					t.Errorf("got error %v, want an error: %t", err, c.wantErr)
				}
			})
		})
	}
}
