package traffic

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"golang.org/x/time/rate"
)

const (
	snapshotInterval = time.Second
	// ratesPerSecond limits the series that the readers of one tenant make the manager process. Above
	// it, their snapshots become less frequent.
	ratesPerSecond = 50_000
)

// serveRates sends a snapshot of the current rates every snapshotInterval, or less often if the tenant
// exceeds ratesPerSecond.
func (a *Aggregator) serveRates(ctx context.Context, session *stream.Session) error {
	a.changeDemand(func() { a.rateReaders++ })
	defer a.changeDemand(func() { a.rateReaders-- })

	tick := time.NewTicker(snapshotInterval)
	defer tick.Stop()
	for {
		if err := a.waitForBudget(ctx, session.Request.Selector.Tenant); err != nil {
			return err
		}
		snapshot := a.snapshot(ctx, session.Request.Selector, session.Request.Limit)
		if err := session.Send(ctx, stream.Message{Snapshot: snapshot}); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// waitForBudget blocks until a tenant's rate limit allows another snapshot, which costs one token per
// series. Readers of the whole fleet, whose tenant is "", are not limited.
func (a *Aggregator) waitForBudget(ctx context.Context, tenant string) error {
	if tenant == "" {
		return nil
	}

	a.mu.Lock()
	cost := 0
	for _, s := range a.sources {
		cost += len(s.tenants[tenant])
	}
	if a.rateBudgets[tenant] == nil {
		a.rateBudgets[tenant] = rate.NewLimiter(ratesPerSecond, ratesPerSecond)
	}
	budget := a.rateBudgets[tenant]
	a.mu.Unlock()

	return budget.WaitN(ctx, min(cost, ratesPerSecond))
}

// snapshot returns the current rates of the selected objects: in total, by object and by proxy. If limit is
// positive, it lists at most that many objects, preferring those with the most errors and traffic.
func (a *Aggregator) snapshot(ctx context.Context, selector telemetry.Selector, limit int) *telemetry.Snapshot {
	var total telemetry.Counters
	byObject := map[telemetry.Object]telemetry.Counters{}
	byProxy := map[string]telemetry.Counters{}
	for id, rates := range a.ratesBySource(selector.Tenant) {
		for ref, traffic := range rates {
			object, ok := a.objectOf(ctx, ref)
			if !ok || !selector.Matches(object) {
				continue
			}
			total = total.Add(traffic)
			byObject[object] = byObject[object].Add(traffic)
			byProxy[id.proxy] = byProxy[id.proxy].Add(traffic)
		}
	}

	snapshot := &telemetry.Snapshot{
		Time:           time.Now(),
		Total:          telemetry.RatesOf(total, ratePeriod),
		Objects:        make([]telemetry.ObjectRates, 0, len(byObject)),
		Proxies:        make([]telemetry.ProxyRates, 0, len(byProxy)),
		MissingProxies: a.missingProxies(selector.Tenant),
	}
	for _, name := range slices.Sorted(maps.Keys(byProxy)) {
		snapshot.Proxies = append(snapshot.Proxies, telemetry.ProxyRates{Name: name, Rates: telemetry.RatesOf(byProxy[name], ratePeriod)})
	}
	for object, traffic := range byObject {
		snapshot.Objects = append(snapshot.Objects, telemetry.ObjectRates{Object: object, Rates: telemetry.RatesOf(traffic, ratePeriod)})
	}

	slices.SortFunc(snapshot.Objects, failingAndBusiestFirst)
	if limit > 0 && len(snapshot.Objects) > limit {
		snapshot.Omitted = len(snapshot.Objects) - limit
		snapshot.Objects = snapshot.Objects[:limit]
	}
	return snapshot
}

// ratesBySource returns the current traffic rates of a tenant's objects, separately for each data plane of
// each proxy. An empty tenant means all tenants. snapshot sums the result by object and by proxy.
func (a *Aggregator) ratesBySource(tenant string) map[sourceID]amounts {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	rates := map[sourceID]amounts{}
	for id, s := range a.sources {
		if s.serves(tenant) {
			rates[id] = s.rates(tenant, now)
		}
	}
	return rates
}

// failingAndBusiestFirst orders the objects in a snapshot of traffic rates by errors, and then by traffic. A
// snapshot can be cut off at a limit, and this order keeps the objects that matter most.
func failingAndBusiestFirst(a, b telemetry.ObjectRates) int {
	return cmp.Or(
		cmp.Compare(b.ErrorsPerSecond, a.ErrorsPerSecond),
		cmp.Compare(b.PerSecond(), a.PerSecond()),
		cmp.Compare(b.ReceivedBytesPerSecond+b.SentBytesPerSecond, a.ReceivedBytesPerSecond+a.SentBytesPerSecond),
		cmp.Compare(a.Tenant, b.Tenant),
		cmp.Compare(a.Namespace, b.Namespace),
		cmp.Compare(a.Name, b.Name),
		cmp.Compare(a.Kind, b.Kind),
	)
}
