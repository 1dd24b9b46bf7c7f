package allocator

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// Frozen reports whether allocation and release are suspended in an AddressPool, and why.
func (k *Allocator) Frozen(pool string) (diagnostic.Problem, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f, ok := k.frozen()[pool]
	return f, ok
}

// FrozenBy returns the proxies that block allocation in an AddressPool because they still serve
// their configuration from before a hub restore.
func (k *Allocator) FrozenBy(pool string) []*proxystate.Proxy {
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

// updateFrozen recomputes the pools in which allocation is paused. If there are any, it makes
// ProxiesChanged retry the queued requests, because a proxy's report can end the pause. The caller must
// hold k.mu.
func (k *Allocator) updateFrozen() {
	f := k.frozen()
	k.awaitingProxies = k.awaitingProxies || len(f) > 0
	k.allocations.SetFrozen(f)
}

// frozen returns the AddressPools in which allocation and release are paused, with the reason for each.
// After a hub restore, proxies may serve addresses that have no Address object and so look free. A pool is
// therefore paused while one of its proxies is frozen or has not renewed its Lease since this manager
// started. A pool with spec.restoring is also paused until some proxy has reported. The caller must hold
// k.mu.
func (k *Allocator) frozen() map[string]diagnostic.Problem {
	if k.OutOfSync == nil {
		return nil
	}
	t := k.OutOfSync()
	if t.None() && !t.NoneReported {
		return nil
	}
	out := map[string]diagnostic.Problem{}
	if t.NoneReported {
		for _, pool := range k.allocations.RestoringPools() {
			out[pool] = diagnostic.Problem{Reason: clusterv1.ReasonPending, Message: proxystate.MessageNoneReported}
		}
	}
	for pool := range k.proxiesByPool(t.Unverified) {
		out[pool] = diagnostic.Problem{Reason: clusterv1.ReasonPending, Message: proxystate.MessageUnverified}
	}
	for pool := range k.proxiesByPool(t.Frozen) {
		out[pool] = diagnostic.Problem{Reason: clusterv1.ReasonHubChanged, Message: proxystate.MessageFrozen}
	}
	return out
}

// proxiesByPool maps each AddressPool to the proxies that may serve its addresses. Callers pass proxies that
// may be out of sync after a hub restore, to find the pools in which allocation must pause. An unreachable
// proxy does not count for a pool whose policy is to ignore such proxies.
func (k *Allocator) proxiesByPool(proxies []*proxystate.Proxy) map[string][]*proxystate.Proxy {
	out := map[string][]*proxystate.Proxy{}
	for _, p := range proxies {
		for _, pool := range k.poolsFor(p.Pool) {
			if p.Live || !k.allocations.IgnoresUnreachable(pool) {
				out[pool] = append(out[pool], p)
			}
		}
	}
	return out
}

// poolsFor returns the AddressPools whose addresses a proxy pool may serve, according to the
// LoadBalancerClasses and the Address objects. It ignores ProxyReports, so that a proxy cannot
// affect other pools. The caller must hold k.mu.
func (k *Allocator) poolsFor(proxyPool string) []string {
	pools := slices.Concat(k.PoolsOf(proxyPool), k.allocations.PoolsServedBy(proxyPool))
	slices.Sort(pools)
	return slices.Compact(pools)
}

// IsForeign reports whether a proxy claims an address of an AddressPool that its proxy pool does not serve.
// After a hub restore, the manager recreates Addresses from the proxies' claims. It must skip such a claim,
// or a proxy could take over the addresses of other proxy pools.
//
// A claim can also be for a port on the hosts' own IP addresses. c.Key.Hosts then names the proxy pool that
// runs on those hosts, and only that pool may claim the port.
func (k *Allocator) IsForeign(c ipam.Claim) bool {
	if c.Key.Hosts != "" {
		return c.Key.Hosts != c.ProxyPool
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	pool, ok := k.allocations.PoolOf(c.Key)
	if e, held := k.allocations.Get(c.Key.Name()); held {
		if e.ProxyPool == c.ProxyPool {
			return false
		}
		pool, ok = e.Pool, true
	}
	return ok && !slices.Contains(k.poolsFor(c.ProxyPool), pool)
}
