// Package traffic lets teams see the traffic of their own load balancers, which is spread over shared
// proxies. It sums the proxies' traffic counters, and passes them and live access logs to agents and users.
// It keeps its state in memory, so a new leader starts from the proxies' next reports.
//
// Start reading at [Aggregator.Serve]. Proxies send reports, and three kinds of readers receive the
// results: counters (counters.go), rates (rates.go) and access logs (logs.go). What the readers currently
// need from the proxies is called the demand.
package traffic

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/origin"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// demandInterval limits how often readers can make the proxies change what they log.
const demandInterval = 250 * time.Millisecond

// Aggregator implements stream.Handler for the manager.
type Aggregator struct {
	hub client.Reader

	mu      sync.Mutex
	sources map[sourceID]*source
	// proxies has a channel for each connected proxy, which is signaled when the demand changes.
	proxies          sets.Set[chan struct{}]
	sessions         map[string]*stream.Session // the newest of each proxy
	rateReaders      int
	rateBudgets      map[string]*rate.Limiter            // by tenant
	counterReaders   map[string]sets.Set[*counterReader] // by tenant
	logReaders       map[uint64]*logReader               // by subscription
	lastSubscription uint64
}

type sourceID struct {
	proxy string
	layer stream.Layer
}

// New returns an Aggregator that reads LoadBalancers and Routes from a cache of the hub.
func New(hub client.Reader) *Aggregator {
	return &Aggregator{
		hub:            hub,
		sources:        map[sourceID]*source{},
		proxies:        sets.New[chan struct{}](),
		sessions:       map[string]*stream.Session{},
		rateBudgets:    map[string]*rate.Limiter{},
		counterReaders: map[string]sets.Set[*counterReader]{},
		logReaders:     map[uint64]*logReader{},
	}
}

// Start removes outdated state until ctx is done.
func (a *Aggregator) Start(ctx context.Context) error {
	for backoff.Sleep(ctx, stream.ResendInterval) {
		a.prune()
	}
	return nil
}

func (a *Aggregator) prune() {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.sources, func(_ sourceID, s *source) bool { return time.Since(s.reported) > retention })
	maps.DeleteFunc(a.rateBudgets, func(_ string, budget *rate.Limiter) bool { return budget.Tokens() >= ratesPerSecond })
	for _, s := range a.sources {
		s.prune()
	}
}

// Serve implements stream.Handler.
func (a *Aggregator) Serve(ctx context.Context, session *stream.Session) error {
	switch session.Request.Type {
	case stream.TypeProxy:
		return a.serveProxy(ctx, session)
	case stream.TypeCounters:
		return a.serveCounters(ctx, session)
	case stream.TypeRates:
		return a.serveRates(ctx, session)
	default:
		return a.serveLogs(ctx, session)
	}
}

// serveProxy receives the reports and access logs of one proxy, and sends it the demand. If the proxy
// reconnects, only its newest stream is used.
func (a *Aggregator) serveProxy(ctx context.Context, session *stream.Session) error {
	proxy := session.Request.Proxy
	a.locked(func() { a.sessions[proxy] = session })
	defer a.locked(func() {
		if a.sessions[proxy] == session {
			delete(a.sessions, proxy)
		}
	})

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return a.sendDemands(ctx, session) })
	for {
		select {
		case <-ctx.Done():
			return group.Wait()
		case m := <-session.Incoming:
			// A late report from an older stream would look like a restart of its counters.
			if !a.isNewest(session) {
				return errors.New("another stream of this proxy has replaced this one")
			}
			if m.Report != nil {
				a.applyReport(proxy, m.Report)
			}
			if m.Logs != nil {
				a.deliverLogs(proxy, m.Subscription, *m.Logs)
			}
		}
	}
}

func (a *Aggregator) isNewest(session *stream.Session) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.sessions[session.Request.Proxy] == session
}

// sendDemands tells a proxy what the current readers need from it: live rates, and which access logs. It
// sends that demand again whenever it changes, at most once per demandInterval.
func (a *Aggregator) sendDemands(ctx context.Context, session *stream.Session) error {
	changed := make(chan struct{}, 1)
	a.locked(func() { a.proxies.Insert(changed) })
	defer a.locked(func() { a.proxies.Delete(changed) })

	var sent *stream.Demand
	for {
		if demand := a.demand(); !reflect.DeepEqual(demand, sent) {
			if err := session.Send(ctx, stream.Message{Demand: demand}); err != nil {
				return err
			}
			sent = demand
		}
		backoff.Sleep(ctx, demandInterval)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// demand returns what the current readers need from the proxies: whether anyone watches live rates, and
// which access logs to send.
func (a *Aggregator) demand() *stream.Demand {
	a.mu.Lock()
	defer a.mu.Unlock()
	demand := &stream.Demand{Live: a.rateReaders > 0, Logs: map[uint64]stream.LogSubscription{}}
	for id, reader := range a.logReaders {
		demand.Logs[id] = reader.subscription
	}
	return demand
}

// changeDemand calls change with the lock held, and notifies the proxies.
func (a *Aggregator) changeDemand(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
	for changed := range a.proxies {
		wake.Signal(changed)
	}
}

func (a *Aggregator) locked(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
}

// applyReport records a proxy's report, and queues the resulting increases for the counter readers of each
// tenant.
func (a *Aggregator) applyReport(proxy string, report *stream.Report) {
	if report.Layer != stream.Layer4 && report.Layer != stream.Layer7 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()

	id := sourceID{proxy, report.Layer}
	if a.sources[id] == nil {
		a.sources[id] = newSource()
	}
	for ref, increase := range a.sources[id].apply(report, time.Now()) {
		for reader := range a.counterReaders[ref.Namespace] {
			reader.pending.add(ref, increase)
			wake.Signal(reader.changed)
		}
	}
}

// objectOf returns the name under which users know a LoadBalancer or Route, such as that of its Service or
// Ingress. It returns false if the object is not in the cache.
func (a *Aggregator) objectOf(ctx context.Context, ref lb.ObjectRef) (telemetry.Object, bool) {
	var object client.Object
	switch ref.Kind {
	case lb.KindLoadBalancer:
		object = &clusterv1.LoadBalancer{}
	case lb.KindRoute:
		object = &v1alpha1.Route{}
	default:
		return telemetry.Object{}, false
	}

	key := client.ObjectKey{Namespace: ref.Namespace, Name: ref.Name}
	if err := a.hub.Get(ctx, key, object, client.UnsafeDisableDeepCopy); err != nil {
		return telemetry.Object{}, false
	}
	return origin.ObjectOf(ref.Kind, object), true
}
