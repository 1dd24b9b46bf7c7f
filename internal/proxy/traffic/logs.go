package traffic

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
)

// The readers of a tenant share entriesPerTenant in each logInterval equally. This bounds what a
// tenant can send through the hub's API server.
const (
	logInterval      = 250 * time.Millisecond
	entriesPerTenant = 250
)

// logForwarder implements telemetry.LogSink. It filters and buffers the entries for each reader.
type logForwarder struct {
	source  telemetry.LogSource
	readers atomic.Pointer[logReaders]
	pending chan struct{}
}

// logReaders is immutable, apart from the contents of the buffers.
type logReaders struct {
	bySubscription map[uint64]*logReader
	byRoute        map[lb.ObjectRef][]*logReader
}

type logReader struct {
	filter telemetry.LogFilter
	buffer *telemetry.LogBuffer
}

func newLogForwarder(source telemetry.LogSource) *logForwarder {
	f := &logForwarder{source: source, pending: make(chan struct{}, 1)}
	f.readers.Store(&logReaders{})
	return f
}

// subscribe replaces the subscriptions, and tells the source which Routes to log. Existing readers keep their
// buffers. If the source fails, the new readers get a warning. It must not be called concurrently.
func (f *logForwarder) subscribe(subscriptions map[uint64]stream.LogSubscription) {
	previous := f.readers.Load()
	if len(previous.bySubscription) == 0 && len(subscriptions) == 0 {
		return
	}
	readersOfTenant := map[string]int{}
	for _, s := range subscriptions {
		readersOfTenant[s.Tenant]++
	}

	next := &logReaders{bySubscription: map[uint64]*logReader{}, byRoute: map[lb.ObjectRef][]*logReader{}}
	var added []*logReader
	for id, s := range subscriptions {
		reader := previous.bySubscription[id]
		if reader == nil {
			reader = &logReader{filter: s.Filter, buffer: telemetry.NewLogBuffer(0)}
			added = append(added, reader)
		}
		reader.buffer.SetCapacity(entriesPerTenant / readersOfTenant[s.Tenant])
		next.bySubscription[id] = reader
		for _, route := range s.Routes {
			next.byRoute[route] = append(next.byRoute[route], reader)
		}
	}
	f.readers.Store(next)

	if err := f.source.SetLogged(slices.Collect(maps.Keys(next.byRoute)), f); err != nil {
		for _, reader := range added {
			f.add(reader, telemetry.LogBatch{Warning: err.Error()})
		}
	}
}

// Log implements telemetry.LogSink.
func (f *logForwarder) Log(route lb.ObjectRef, entry telemetry.LogEntry) {
	entry = entry.Sanitized()
	for _, reader := range f.readers.Load().byRoute[route] {
		if reader.filter.Matches(entry) {
			f.add(reader, telemetry.LogBatch{Entries: []telemetry.LogEntry{entry}})
		}
	}
}

// Dropped implements telemetry.LogSink.
func (f *logForwarder) Dropped(route lb.ObjectRef, requests int) {
	for _, reader := range f.readers.Load().byRoute[route] {
		f.add(reader, telemetry.LogBatch{Dropped: requests})
	}
}

func (f *logForwarder) add(reader *logReader, batch telemetry.LogBatch) {
	reader.buffer.Add(batch)
	wake.Signal(f.pending)
}

// run sends the buffered HTTP access log entries to the manager, for the users who follow a route's live logs.
// It sends at most one batch per subscription in each logInterval, until ctx is done or the stream fails.
func (f *logForwarder) run(ctx context.Context, conn sender) {
	for backoff.Sleep(ctx, logInterval) {
		select {
		case <-ctx.Done():
			return
		case <-f.pending:
		}

		for id, reader := range f.readers.Load().bySubscription {
			batch := reader.buffer.Take()
			if batch.Empty() {
				continue
			}
			if conn.Send(ctx, stream.Message{Subscription: id, Logs: &batch}) != nil {
				return
			}
		}
	}
}
