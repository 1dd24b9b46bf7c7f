package proxy

import (
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/types"
)

// expectation is the version of a LoadBalancer that the proxies must apply.
type expectation struct {
	uid        types.UID
	generation int64
	addresses  string // The LoadBalancer's addresses, separated by commas.
	pool       string // The proxy pool.
	need       proxystate.Vector
	since      time.Time
}

// pending tracks the LoadBalancers that the proxies have not finished applying. It is safe for
// concurrent use.
type pending struct {
	mu     sync.Mutex
	byPool map[string]map[ipam.Ref]*pendingEntry
	pools  map[ipam.Ref]string
}

type pendingEntry struct {
	expectation
	result proxystate.Programmed
	// reportedAt is when the WaitingForProxies status was last written.
	reportedAt time.Time
}

func newPending() *pending {
	return &pending{byPool: map[string]map[ipam.Ref]*pendingEntry{}, pools: map[ipam.Ref]string{}}
}

// expect records and returns the resource versions that proxies must apply before a LoadBalancer
// becomes Programmed. While the LoadBalancer is unchanged, later calls update only the version
// required for Address objects. Otherwise, frequent TargetGroup updates could keep the LoadBalancer
// from ever becoming Programmed.
func (p *pending) expect(r ipam.Ref, q expectation) expectation {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pool, ok := p.pools[r]; ok {
		old := p.byPool[pool][r]
		if old.uid == q.uid && old.generation == q.generation && old.addresses == q.addresses && old.pool == q.pool {
			old.need = old.need.Max(proxystate.Vector{proxystate.Addresses: q.need[proxystate.Addresses]})
			return old.expectation
		}
		p.drop(r)
	}
	if p.byPool[q.pool] == nil {
		p.byPool[q.pool] = map[ipam.Ref]*pendingEntry{}
	}
	p.byPool[q.pool][r] = &pendingEntry{expectation: q}
	p.pools[r] = q.pool
	return q
}

// setResult records the proxies' progress in applying a LoadBalancer, as seen by its latest
// reconcile.
func (p *pending) setResult(r ipam.Ref, a proxystate.Programmed) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pool, ok := p.pools[r]; ok {
		p.byPool[pool][r].result = a
	}
}

func (p *pending) markReported(r ipam.Ref, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pool, ok := p.pools[r]; ok {
		p.byPool[pool][r].reportedAt = now
	}
}

// statusDelay returns how long to wait before writing WaitingForProxies to the LoadBalancer's status, and
// whether that reason was written before. Proxies usually apply a change within the delay, which saves the
// status write.
func (p *pending) statusDelay(r ipam.Ref, now time.Time) (delay time.Duration, reported bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pool, ok := p.pools[r]
	if !ok {
		return 0, false
	}
	a := p.byPool[pool][r]
	if a.reportedAt.IsZero() {
		return waitingStatusDelay - now.Sub(a.since), false
	}
	return waitingStatusInterval - now.Sub(a.reportedAt), true
}

func (p *pending) forget(r ipam.Ref) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drop(r)
}

func (p *pending) drop(r ipam.Ref) {
	if pool, ok := p.pools[r]; ok {
		delete(p.byPool[pool], r)
		delete(p.pools, r)
	}
}

// changed returns the LoadBalancers that are waiting for the proxies in pool and need another
// reconcile, because the proxies' progress has changed since setResult last recorded it.
func (p *pending) changed(pool string, proxies []*proxystate.Proxy) []ipam.Ref {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []ipam.Ref
	for r, a := range p.byPool[pool] {
		if next := proxystate.EvaluateProgrammed(r.Namespace, r.Name, a.need, proxies); !next.Equal(&a.result) {
			out = append(out, r)
		}
	}
	return out
}

// isAlreadyProgrammed reports whether the current generation is Programmed and the status lists the addresses
// that clients use. The status may omit an IP family that the LoadBalancer does not require, if that family
// uses the proxy hosts' own addresses or has no public address. Such a LoadBalancer does not wait for the
// proxies again, so a proxy's restart does not make it unready.
func (f *evaluation) isAlreadyProgrammed() bool {
	l, g := f.LoadBalancer, f.allocation
	published := func(e ipam.Entry) bool {
		addresses := f.addressesOf(e)
		return slices.ContainsFunc(l.Status.Addresses, func(a clusterv1.LoadBalancerAddress) bool {
			return len(addresses) > 0 && a.Value == addresses[0].Value ||
				e.IsHostPort() && a.Pool == e.Pool && string(a.Family) == string(ipam.FamilyOf(e.Address))
		})
	}
	_, required := families(l)
	return conditions.IsTrue(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation) &&
		slices.ContainsFunc(g.Entries, published) &&
		!slices.ContainsFunc(g.Entries, func(e ipam.Entry) bool { return !published(e) && (required || len(f.addressesOf(e)) > 0) })
}
