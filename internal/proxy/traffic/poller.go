package traffic

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/internal/util/wake"
)

// A poller pauses for a multiple of the time that a read took, which bounds its share of a CPU.
const (
	livePause       = 900 * time.Millisecond
	livePauseFactor = 8
	idlePause       = 2 * time.Second
	idlePauseFactor = 200
)

// poller reports the counters of one data plane through one stream.
type poller struct {
	layer  stream.Layer
	reader telemetry.CounterReader
	log    *slog.Logger

	live        atomic.Bool
	liveChanged chan struct{}

	// sent holds the values that the manager has. They were read at sentAt, and all sent at resentAt.
	sent             map[telemetry.Series]*telemetry.Counters
	sentAt, resentAt time.Time
}

func newPoller(layer stream.Layer, reader telemetry.CounterReader, log *slog.Logger) *poller {
	return &poller{layer: layer, reader: reader, log: log, liveChanged: make(chan struct{}, 1)}
}

// setLive selects frequent reports, for a user who is watching.
func (p *poller) setLive(live bool) {
	p.live.Store(live)
	if live {
		wake.Signal(p.liveChanged)
	}
}

// run reports until ctx is done or the stream fails. When stopping is closed, it reports once more.
func (p *poller) run(ctx context.Context, conn sender, stopping <-chan struct{}) {
	for {
		last := wake.Pending(stopping)
		cost, err := p.poll(ctx, conn)
		if err != nil || last || !p.wait(ctx, cost, stopping) {
			return
		}
	}
}

// poll reads one data plane's traffic counters and reports the changed ones to the manager. It returns how
// long the read took, which determines the pause before the next one. Only a failure to send is an error.
func (p *poller) poll(ctx context.Context, conn sender) (time.Duration, error) {
	readCtx, cancel := context.WithTimeout(ctx, stream.MaxReportInterval)
	defer cancel()
	started := time.Now()
	samples, err := p.reader.ReadCounters(readCtx)
	cost := time.Since(started)
	if err != nil {
		// This is normal at startup. If it lasts, the manager reports the proxy as missing.
		p.log.Debug("failed to read traffic counters", "layer", p.layer, "err", err)
		return cost, nil
	}

	report := &stream.Report{Layer: p.layer, Next: p.pause(cost), Samples: p.takeChanged(samples)}
	if !p.sentAt.IsZero() {
		report.Elapsed = started.Sub(p.sentAt)
	}
	p.sentAt = started
	return cost, conn.Send(ctx, stream.Message{Report: report})
}

// takeChanged returns the samples that have changed since the last report, and records them as sent. Once per
// stream.ResendInterval, it returns all of them.
func (p *poller) takeChanged(samples []telemetry.Sample) []telemetry.Sample {
	resend := time.Since(p.resentAt) >= stream.ResendInterval
	if resend {
		p.resentAt = time.Now()
	}

	var changed []telemetry.Sample
	current := make(map[telemetry.Series]*telemetry.Counters, len(samples))
	for i, sample := range samples {
		current[sample.Series] = &samples[i].Counters
		if previous := p.sent[sample.Series]; resend || previous == nil || *previous != sample.Counters {
			changed = append(changed, sample)
		}
	}
	// A series that has disappeared starts from zero if it returns.
	for series := range p.sent {
		if current[series] == nil {
			changed = append(changed, telemetry.Sample{Series: series})
		}
	}
	p.sent = current
	return changed
}

func (p *poller) pause(cost time.Duration) time.Duration {
	pause := max(idlePause, idlePauseFactor*cost)
	if p.live.Load() {
		pause = max(livePause, livePauseFactor*cost)
	}
	return min(pause, stream.MaxReportInterval)
}

// wait returns true when the next report is due, or false if ctx is done.
func (p *poller) wait(ctx context.Context, cost time.Duration, stopping <-chan struct{}) bool {
	started := time.Now()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-stopping:
			return true
		case <-wake.At(started.Add(p.pause(cost))):
			return true
		case <-p.liveChanged:
		}
	}
}
