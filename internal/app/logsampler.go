package app

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// logSampleInterval is the minimum time between log lines that unauthenticated clients can trigger.
const logSampleInterval = time.Minute

// logSampler forwards one record per logSampleInterval, with the number of records dropped since
// the previous one. It forwards all debug records. Derived handlers share the limit.
type logSampler struct {
	slog.Handler
	limit   *rate.Limiter
	dropped *atomic.Int64
}

func newLogSampler(h slog.Handler) slog.Handler {
	return logSampler{h, rate.NewLimiter(rate.Every(logSampleInterval), 1), new(atomic.Int64)}
}

// Handle implements slog.Handler. It drops records beyond the rate limit, so that unauthenticated clients of
// the metrics endpoint cannot flood the log. The next record that passes says how many were dropped. Debug
// records always pass.
func (s logSampler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo {
		if !s.limit.Allow() {
			s.dropped.Add(1)
			return nil
		}
		r = r.Clone()
		r.AddAttrs(slog.Int64("suppressed", s.dropped.Swap(0)))
	}
	return s.Handler.Handle(ctx, r)
}

func (s logSampler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logSampler{s.Handler.WithAttrs(attrs), s.limit, s.dropped}
}

func (s logSampler) WithGroup(name string) slog.Handler {
	return logSampler{s.Handler.WithGroup(name), s.limit, s.dropped}
}
