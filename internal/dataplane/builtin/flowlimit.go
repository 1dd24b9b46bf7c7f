package builtin

import (
	"math"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/lb"
)

const (
	// One listener may hold MaxFlows/listenerFlowDivisor flows, so that flooding it does not starve
	// other listeners.
	perListener = 4
	// One tenant may hold MaxFlows/tenantFlowDivisor flows across all of its listeners.
	perTenant = 2
	// evictionSampleSize is the number of flows sampled to choose one to evict.
	sampled = 8
)

// tenantFlows holds a tenant's UDP flows, including those that are closing.
type tenantFlows struct {
	n  atomic.Int64
	mu sync.Mutex
	of map[*flow]struct{}
}

func (t *tenantFlows) add(f *flow) {
	t.n.Add(1)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.of[f] = struct{}{}
}

func (t *tenantFlows) remove(f *flow) {
	t.n.Add(-1)
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.of, f)
}

// evictionCandidate returns the longest-idle flow of a random sample, or nil if there is no open
// flow.
func (t *tenantFlows) quiet() *flow {
	t.mu.Lock()
	defer t.mu.Unlock()
	var q quietest
	for f := range t.of { // Map iteration order randomizes the sample.
		if q.look(f) {
			break
		}
	}
	return q.flow
}

func (u *datagrams) quiet() *flow {
	u.mu.Lock()
	defer u.mu.Unlock()
	var q quietest
	for _, f := range u.flows { // Map iteration order randomizes the sample.
		if q.look(f) {
			break
		}
	}
	return q.flow
}

// idleSampler finds the longest-idle flow in a sample.
type quietest struct {
	flow  *flow
	since int64
	seen  int
}

// sample adds f to the sample and reports whether the sample is complete.
func (q *quietest) look(f *flow) bool {
	if f.dead.Load() {
		return false
	}
	if q.flow == nil {
		q.since = math.MaxInt64
	}
	if at := f.active.Load(); at < q.since {
		q.flow, q.since = f, at
	}
	q.seen++
	return q.seen == sampled
}

func (d *Dataplane) flowsOf(t lb.TenantID) *tenantFlows {
	of, ok := d.tenantFlows.Load(t)
	if !ok {
		of, _ = d.tenantFlows.LoadOrStore(t, &tenantFlows{of: map[*flow]struct{}{}})
	}
	return of.(*tenantFlows)
}

// busiestTenant returns the flows of the tenant that has the most, or nil if there are no flows.
func (d *Dataplane) largest() *tenantFlows {
	var out *tenantFlows
	most := int64(0)
	d.tenantFlows.Range(func(_, of any) bool {
		if t := of.(*tenantFlows); t.n.Load() > most {
			out, most = t, t.n.Load()
		}
		return true
	})
	return out
}

// ensureFlowCapacity reports whether a new flow can be created, and evicts an idle flow if
// necessary. It evicts from the socket or tenant that is at its limit or, at the global limit, from
// the tenant with the most flows.
func (d *Dataplane) room(u *datagrams, t lb.TenantID) bool {
	u.mu.Lock()
	n := len(u.flows)
	u.mu.Unlock()
	own := d.flowsOf(t)
	var victim *flow
	switch {
	case n >= u.max:
		victim = u.quiet()
	case own.n.Load() >= int64(max(d.o.MaxFlows/perTenant, 1)):
		victim = own.quiet()
	case d.flows.Load() >= int64(d.o.MaxFlows):
		if most := d.largest(); most != nil {
			victim = most.quiet()
		}
	default:
		return true
	}
	if victim == nil {
		return false
	}
	victim.cut()
	d.metrics.evicted.Inc()
	return true
}
