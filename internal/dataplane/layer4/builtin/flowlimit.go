package builtin

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairshare"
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

// evictionCandidate chooses which of a tenant's UDP flows to end when a new one needs room at a flow limit.
// From a random sample, it takes the longest-idle flow of the client that has the most. It returns nil if there
// is no open flow.
func (t *tenantFlows) evictionCandidate() *flow {
	t.mu.Lock()
	defer t.mu.Unlock()
	var q evictionSampler
	for f := range t.flows { // Map iteration order randomizes the sample.
		if q.sample(f) {
			break
		}
	}
	return q.flow
}

// evictionCandidate chooses which UDP flow to end when this listener is at its flow limit and a new flow needs
// room. From a random sample, it takes the longest-idle flow of the client that has the most, so that a
// flooding client loses its own flows first. It returns nil if there is no open flow.
func (u *udpSocket) evictionCandidate() *flow {
	u.mu.Lock()
	defer u.mu.Unlock()
	var q evictionSampler
	for _, f := range u.flows { // Map iteration order randomizes the sample.
		if q.sample(f) {
			break
		}
	}
	return q.flow
}

// evictionSampler finds the flow to evict in a sample: the longest-idle one of the heaviest client.
type evictionSampler struct {
	flow *flow
	// weight is the number of flows of the client, or 0 for a light client.
	weight, lastActive int64
	seen               int
}

// sample considers f for eviction at the UDP flow limit, and keeps it if it is the best candidate so far. It returns
// true once enough flows have been considered.
func (q *evictionSampler) sample(f *flow) bool {
	if f.closed.Load() {
		return false
	}

	weight, lastActive := f.siblings.Load(), f.lastActive.Load()
	if weight <= fairshare.LightClient {
		weight = 0
	}
	if q.flow == nil || weight > q.weight || weight == q.weight && lastActive < q.lastActive {
		q.flow, q.weight, q.lastActive = f, weight, lastActive
	}
	q.seen++
	return q.seen == evictionSampleSize
}

// localPortLimit returns how many flows leave a quarter of the host's ephemeral ports to other sockets. Each
// flow takes one, whichever target it has.
func localPortLimit() int {
	first, last := 32768, 60999 // Linux's default
	if text, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range"); err == nil {
		_, _ = fmt.Sscan(string(text), &first, &last) // The defaults remain after an error.
	}
	return (last - first + 1) * 3 / 4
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
	case d.flows.Load() >= d.maxFlows:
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
