// Package traffic sends a proxy's traffic counters and live access logs to the manager, from where they reach
// the tenants' metrics and the CLI. Forwarding never waits for it.
//
// Start reading at Options.runStream. A poller sends the counters, and a logForwarder the logs.
package traffic

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
)

// finalReportTimeout is the longest time by which the last report delays a shutdown.
const finalReportTimeout = time.Second

// Options configures the reports of a proxy.
type Options struct {
	Proxy    string
	Manager  *stream.Client
	Counters map[stream.Layer]telemetry.CounterReader
	Logs     telemetry.LogSource
	Logger   *slog.Logger
}

// Start reports traffic in the background. stop sends a last report, for the counters that end with
// the process. Call it after the data planes have closed.
func Start(o Options) (stop func()) {
	running, finish := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		stream.KeepOpen(running, o.Logger, o.runStream)
	}()

	return func() {
		finish()
		select {
		case <-done:
		case <-time.After(finalReportTimeout):
		}
	}
}

// runStream opens one stream to the manager, and starts reporting when the manager first says what it needs.
// Until then, canceling running closes the stream at once. Afterwards, the stream stays open until the
// pollers have sent a last report.
func (o Options) runStream(running context.Context) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(running))
	defer cancel()
	keepOpen := context.AfterFunc(running, cancel)
	defer keepOpen()

	logs := newLogForwarder(o.Logs)
	defer logs.subscribe(nil)
	var pollers []*poller
	for layer, reader := range o.Counters {
		pollers = append(pollers, newPoller(layer, reader, o.Logger))
	}

	report := func(conn *stream.Conn) {
		defer cancel()
		var group sync.WaitGroup
		for _, p := range pollers {
			group.Go(func() { p.run(ctx, conn, running.Done()) })
		}
		group.Wait()
		if err := conn.Shutdown(); err != nil {
			o.Logger.Debug("failed to close the traffic stream", "err", err)
		}
	}

	var start sync.Once
	return o.Manager.Run(ctx, stream.Request{Type: stream.TypeProxy, Proxy: o.Proxy}, func(conn *stream.Conn, m stream.Message) error {
		if m.Demand == nil {
			return nil
		}
		logs.subscribe(m.Demand.Logs)
		for _, p := range pollers {
			p.setLive(m.Demand.Live)
		}

		start.Do(func() {
			keepOpen()
			go report(conn)
			go logs.run(ctx, conn)
		})
		return nil
	})
}

// sender is the part of stream.Conn that writes.
type sender interface {
	Send(context.Context, stream.Message) error
}
