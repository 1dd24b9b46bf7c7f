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
func (k *Keeper) Frozen(pool string) (diag.Problem, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f, ok := k.frozen()[pool]
	return f, ok
}

// FrozenBy returns the frozen proxies that suspend allocation in an AddressPool.
func (k *Keeper) FrozenBy(pool string) []*ack.Proxy {
	if k.Trouble == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.concerned(k.Trouble().Frozen)[pool]
}

// PoolsServedBy returns the AddressPools that have Addresses served by the proxy pool.
func (k *Keeper) PoolsServedBy(proxyPool string) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ledger.PoolsServedBy(proxyPool)
}

// updateFrozen passes the current set of frozen pools to the index. The caller must hold k.mu.
func (k *Keeper) freeze() {
	f := k.frozen()
	k.unsettled = k.unsettled || len(f) > 0
	k.ledger.SetFrozen(f)
}

func (k *Keeper) frozen() map[string]diag.Problem {
	if k.Trouble == nil {
		return nil
	}
	t := k.Trouble()
	k.claimed.keep(t)
	if t.None() && !t.Mute {
		return nil
	}
	out := map[string]diag.Problem{}
	if t.Mute {
		for _, pool := range k.ledger.Restoring() {
			out[pool] = diag.Problem{Reason: clusterv1.ReasonPending, Message: ack.MuteWait}
		}
	}
	for pool := range k.concerned(t.Unseen) {
		out[pool] = diag.Problem{Reason: clusterv1.ReasonPending, Message: ack.UnseenWait}
	}
	for pool := range k.concerned(t.Frozen) {
		out[pool] = diag.Problem{Reason: clusterv1.ReasonHubChanged, Message: ack.FrozenWait}
	}
	return out
}

// proxiesByPool groups proxies by the AddressPools that they may serve, according to the classes,
// the Address objects and the proxies' own claims.
func (k *Keeper) concerned(proxies []*ack.Proxy) map[string][]*ack.Proxy {
	out := map[string][]*ack.Proxy{}
	for _, p := range proxies {
		pools := slices.Concat(k.PoolsOf(p.Pool), k.ledger.PoolsServedBy(p.Pool), k.claimed.pools(p, k.ledger.PoolOf))
		slices.Sort(pools)
		for _, pool := range slices.Compact(pools) {
			if p.Live || !k.ledger.IgnoresSilent(pool) {
				out[pool] = append(out[pool], p)
			}
		}
	}
	return out
}

// claimCache caches, by proxy name, the AddressPools that contain the proxy's claimed addresses.
// Without it, every allocation during a freeze would parse all reports. Proxy snapshots and reports
// are immutable, so they are compared by pointer. The cache must be cleared when pool ranges
// change.
type claimed map[string]*claimant

type claimant struct {
	view    *ack.Proxy
	reports map[*v1alpha1.ProxyReport][]string
	pools   []string
}

// pools returns the sorted names of the AddressPools that contain p's claims.
func (c claimed) pools(p *ack.Proxy, poolOf func(ipam.What) (string, bool)) []string {
	old := c[p.Name]
	if old != nil && old.view == p {
		return old.pools
	}
	next := &claimant{view: p, reports: make(map[*v1alpha1.ProxyReport][]string, len(p.Reports))}
	for namespace, r := range p.Reports {
		var in []string
		known := false
		if old != nil {
			in, known = old.reports[r]
		}
		if !known {
			for _, claim := range claimsIn(p, namespace, r) {
				if pool, ok := poolOf(claim.What); ok {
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

// prune evicts the proxies that no longer freeze any pool.
func (c claimed) keep(t *ack.Trouble) {
	maps.DeleteFunc(c, func(name string, _ *claimant) bool {
		is := func(p *ack.Proxy) bool { return p.Name == name }
		return !slices.ContainsFunc(t.Frozen, is) && !slices.ContainsFunc(t.Unseen, is)
	})
}
