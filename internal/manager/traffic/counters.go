package traffic

import (
	"context"
	"time"

	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/internal/util/backoff"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	minCountersInterval = time.Second
	// maxCountersInterval is the longest wait for new traffic before the next message. It ensures that the
	// agent of an idle tenant also learns of proxies that have stopped reporting.
	maxCountersInterval = 30 * time.Second
)

// counterReader holds the traffic that an agent has not received yet.
type counterReader struct {
	tenant  string
	pending amounts
	changed chan struct{}
}

// serveCounters streams the increases of a tenant's counters to its agent, at most once per
// minCountersInterval.
func (a *Aggregator) serveCounters(ctx context.Context, session *stream.Session) error {
	reader := a.addCounterReader(session.Request.Selector.Tenant)
	defer a.removeCounterReader(reader)

	for {
		if err := session.Send(ctx, stream.Message{Increases: a.takeIncreases(ctx, reader)}); err != nil {
			return err
		}
		backoff.Sleep(ctx, minCountersInterval)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-reader.changed:
		case <-time.After(maxCountersInterval):
		}
	}
}

// addCounterReader subscribes an agent's stream to its tenant's traffic counters. The reader collects the
// increases that the agent has not received yet. The caller must remove it with removeCounterReader.
func (a *Aggregator) addCounterReader(tenant string) *counterReader {
	a.mu.Lock()
	defer a.mu.Unlock()
	reader := &counterReader{tenant: tenant, pending: amounts{}, changed: make(chan struct{}, 1)}
	if a.counterReaders[tenant] == nil {
		a.counterReaders[tenant] = sets.New[*counterReader]()
	}
	a.counterReaders[tenant].Insert(reader)
	return reader
}

func (a *Aggregator) removeCounterReader(reader *counterReader) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.counterReaders[reader.tenant].Delete(reader)
	if len(a.counterReaders[reader.tenant]) == 0 {
		delete(a.counterReaders, reader.tenant)
	}
}

// takeIncreases returns and clears the traffic that a reader has not received yet. It drops the traffic of
// objects that no longer exist.
func (a *Aggregator) takeIncreases(ctx context.Context, reader *counterReader) *stream.Increases {
	var pending amounts
	a.locked(func() {
		pending = reader.pending
		reader.pending = amounts{}
	})

	increases := &stream.Increases{MissingProxies: len(a.missingProxies(reader.tenant))}
	for ref, counters := range pending {
		if object, ok := a.objectOf(ctx, ref); ok {
			increases.Objects = append(increases.Objects, stream.Increase{Object: object, Counters: counters})
		}
	}
	return increases
}

// missingProxies returns the sorted names of the proxies that had traffic for a tenant, or for any tenant if
// it is "", and have stopped reporting. Readers of counters, rates and access logs learn from this that their
// data is incomplete.
func (a *Aggregator) missingProxies(tenant string) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	missing := sets.New[string]()
	for id, s := range a.sources {
		if s.missing(now) && s.serves(tenant) {
			missing.Insert(id.proxy)
		}
	}
	return sets.List(missing)
}
