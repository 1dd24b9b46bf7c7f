package builtin

import (
	"math"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// One listener may hold MaxFlows/listenerFlowDivisor flows, so that flooding it does not starve
	// other listeners.
	listenerFlowDivisor = 4
	// One tenant may hold MaxFlows/tenantFlowDivisor flows across all of its listeners.
	tenantFlowDivisor = 2
	// evictionSampleSize is the number of flows sampled to choose one to evict.
	evictionSampleSize = 8
)

// tenantFlows holds a tenant's UDP flows, including those that are closing.
type tenantFlows struct {
	n     atomic.Int64
	mu    sync.Mutex
	flows map[*flow]struct{}
}

func (t *tenantFlows) add(f *flow) {
	t.n.Add(1)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.flows[f] = struct{}{}
}

func (t *tenantFlows) remove(f *flow) {
	t.n.Add(-1)
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.flows, f)
}

// evictionCandidate returns the longest-idle flow of a random sample, or nil if there is no open
// flow.
func (t *tenantFlows) evictionCandidate() *flow {
	t.mu.Lock()
	defer t.mu.Unlock()
	var q idleSampler
	for f := range t.flows { // Map iteration order randomizes the sample.
		if q.sample(f) {
			break
		}
	}
	return q.flow
}

func (u *udpSocket) evictionCandidate() *flow {
	u.mu.Lock()
	defer u.mu.Unlock()
	var q idleSampler
	for _, f := range u.flows { // Map iteration order randomizes the sample.
		if q.sample(f) {
			break
		}
	}
	return q.flow
}

// idleSampler finds the longest-idle flow in a sample.
type idleSampler struct {
	flow  *flow
	since int64
	seen  int
}

func (q *idleSampler) sample(f *flow) bool {
	if f.closed.Load() {
		return false
	}
	if q.flow == nil {
		q.since = math.MaxInt64
	}
	if lastActive := f.lastActive.Load(); lastActive < q.since {
		q.flow, q.since = f, lastActive
	}
	q.seen++
	return q.seen == evictionSampleSize
}

func (d *Dataplane) flowsOf(t lb.TenantID) *tenantFlows {
	flows, ok := d.tenantFlows.Load(t)
	if !ok {
		flows, _ = d.tenantFlows.LoadOrStore(t, &tenantFlows{flows: map[*flow]struct{}{}})
	}
	return flows.(*tenantFlows)
}

// busiestTenant returns the UDP flows of the tenant with the most flows, or nil if there are none.
func (d *Dataplane) busiestTenant() *tenantFlows {
	var out *tenantFlows
	maxFlows := int64(0)
	d.tenantFlows.Range(func(_, flows any) bool {
		if t := flows.(*tenantFlows); t.n.Load() > maxFlows {
			out, maxFlows = t, t.n.Load()
		}
		return true
	})
	return out
}

// ensureFlowCapacity reports whether a new UDP flow can be created. If the socket or the tenant is
// at its flow limit, it tries to evict one of their idle flows. At the global limit, it evicts from
// the tenant with the most flows.
func (d *Dataplane) ensureFlowCapacity(u *udpSocket, t lb.TenantID) bool {
	u.mu.Lock()
	n := len(u.flows)
	u.mu.Unlock()
	tenant := d.flowsOf(t)
	var victim *flow
	switch {
	case n >= u.max:
		victim = u.evictionCandidate()
	case tenant.n.Load() >= int64(max(d.opts.MaxFlows/tenantFlowDivisor, 1)):
		victim = tenant.evictionCandidate()
	case d.flows.Load() >= int64(d.opts.MaxFlows):
		if busiest := d.busiestTenant(); busiest != nil {
			victim = busiest.evictionCandidate()
		}
	default:
		return true
	}
	if victim == nil {
		return false
	}
	victim.abort()
	d.metrics.evicted.Inc()
	return true
}
