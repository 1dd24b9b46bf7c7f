package allocator

import (
	"maps"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/ipam"
)

// Frozen reports whether allocation and release are suspended in an AddressPool, and why.
func (k *Allocator) Frozen(pool string) (diag.Problem, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f, ok := k.frozen()[pool]
	return f, ok
}

// FrozenBy returns the proxies that block allocation in an AddressPool because they still serve
// their configuration from before a hub restore.
func (k *Allocator) FrozenBy(pool string) []*ack.Proxy {
	if k.OutOfSync == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.proxiesByPool(k.OutOfSync().Frozen)[pool]
}

// PoolsServedBy returns the AddressPools that have Addresses served by the proxy pool.
func (k *Allocator) PoolsServedBy(proxyPool string) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.PoolsServedBy(proxyPool)
}

// updateFrozen recomputes the pools in which allocation is paused. The caller must hold k.mu.
func (k *Allocator) updateFrozen() {
	f := k.frozen()
	k.awaitingProxies = k.awaitingProxies || len(f) > 0
	k.allocations.SetFrozen(f)
}

func (k *Allocator) frozen() map[string]diag.Problem {
	if k.OutOfSync == nil {
		return nil
	}
	t := k.OutOfSync()
	k.claimCache.prune(t)
	if t.None() && !t.NoneReported {
		return nil
	}
	out := map[string]diag.Problem{}
	if t.NoneReported {
		for _, pool := range k.allocations.RestoringPools() {
			out[pool] = diag.Problem{Reason: clusterv1.ReasonPending, Message: ack.MessageNoneReported}
		}
	}
	for pool := range k.proxiesByPool(t.Unverified) {
		out[pool] = diag.Problem{Reason: clusterv1.ReasonPending, Message: ack.MessageUnverified}
	}
	for pool := range k.proxiesByPool(t.Frozen) {
		out[pool] = diag.Problem{Reason: clusterv1.ReasonHubChanged, Message: ack.MessageFrozen}
	}
	return out
}

// proxiesByPool maps each AddressPool to the proxies that may serve its addresses, according to the
// LoadBalancerClasses, the Address objects and the ProxyReports.
func (k *Allocator) proxiesByPool(proxies []*ack.Proxy) map[string][]*ack.Proxy {
	out := map[string][]*ack.Proxy{}
	for _, p := range proxies {
		pools := slices.Concat(k.PoolsOf(p.Pool), k.allocations.PoolsServedBy(p.Pool), k.claimCache.pools(p, k.allocations.PoolOf))
		slices.Sort(pools)
		for _, pool := range slices.Compact(pools) {
			if p.Live || !k.allocations.IgnoresUnreachable(pool) {
				out[pool] = append(out[pool], p)
			}
		}
	}
	return out
}

// claimCache caches, by proxy name, the AddressPools in which the proxy reports serving addresses
// after a hub restore. It avoids parsing all ProxyReports for every allocation. Reports are
// immutable and compared by pointer. The cache must be cleared when pool ranges change.
type claimCache map[string]*cachedClaims

type cachedClaims struct {
	snapshot *ack.Proxy
	reports  map[*v1alpha1.ProxyReport][]string
	pools    []string
}

// pools returns the sorted names of the AddressPools that contain the addresses that p reports.
func (c claimCache) pools(p *ack.Proxy, poolOf func(ipam.Key) (string, bool)) []string {
	old := c[p.Name]
	if old != nil && old.snapshot == p {
		return old.pools
	}
	next := &cachedClaims{snapshot: p, reports: make(map[*v1alpha1.ProxyReport][]string, len(p.Reports))}
	for namespace, r := range p.Reports {
		var in []string
		known := false
		if old != nil {
			in, known = old.reports[r]
		}
		if !known {
			for _, claim := range claimsIn(p, namespace, r) {
				if pool, ok := poolOf(claim.Key); ok {
					in = append(in, pool)
				}
			}
			slices.Sort(in)
			in = slices.Compact(in)
		}
		next.reports[r] = in
		next.pools = append(next.pools, in...)
	}
	slices.Sort(next.pools)
	next.pools = slices.Compact(next.pools)
	c[p.Name] = next
	return next.pools
}

// prune removes the cache entries of proxies that no longer block address allocation.
func (c claimCache) prune(t *ack.Blockers) {
	maps.DeleteFunc(c, func(name string, _ *cachedClaims) bool {
		is := func(p *ack.Proxy) bool { return p.Name == name }
		return !slices.ContainsFunc(t.Frozen, is) && !slices.ContainsFunc(t.Unverified, is)
	})
}
