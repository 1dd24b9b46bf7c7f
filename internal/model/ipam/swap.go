package ipam

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// maxSwap limits the LoadBalancers in one swap, and thereby the cost of looking for one.
const maxSwap = 16

// Swap finds LoadBalancers of one tenant that wait in a cycle with n for each other's addresses, and
// returns their entries with the new holders. The addresses are never free, so no other request can
// take them. waiting returns the unsatisfied request of a LoadBalancer. Swap does not modify the
// allocations.
func (l *Allocations) Swap(n Request, waiting func(Ref) (Request, bool)) []Entry {
	return slices.Concat(l.swapFamily(n, IPv4, waiting), l.swapFamily(n, IPv6, waiting))
}

// swapFamily resolves a deadlock in which LoadBalancers wait for each other's addresses of family f, as when two
// Services exchange their requested IPs. It follows the chain of holders from first. If that leads back to first
// within maxSwap steps, it returns the entries with their new holders. Otherwise it returns nil.
func (l *Allocations) swapFamily(first Request, f Family, waiting func(Ref) (Request, bool)) []Entry {
	var swapped []Entry
	n := first
	for range maxSwap {
		c := l.newChooser(n, nil)
		c.family = f
		e, ok := c.awaitedEntry()
		if !ok || !c.mayTakeOver(e) {
			return nil
		}

		holder := e.Holders[0].Ref
		e.Holders = []Holder{{Ref: c.Ref, Ports: c.Ports, Settings: c.Settings}}
		swapped = append(swapped, e)
		if holder == first.Ref {
			return swapped
		}

		n, ok = waiting(holder)
		if !ok {
			return nil
		}
	}
	return nil
}

// awaitedEntry returns the allocation that the LoadBalancer waits for, which is the next link in a cycle of
// LoadBalancers that want each other's addresses. That is the entry of the first requested address, unless the
// LoadBalancer already has one of its requested addresses.
func (c *chooser) awaitedEntry() (Entry, bool) {
	requested := c.requested()
	satisfied := slices.ContainsFunc(c.allAllocated, func(e Entry) bool { return c.satisfies(requested, e) })
	if len(requested) == 0 || satisfied {
		return Entry{}, false
	}
	return c.At(requested[0])
}

// mayTakeOver reports whether the LoadBalancer may replace the only holder of e. This happens only in a swap, where
// the address changes its holder without being released.
func (c *chooser) mayTakeOver(e Entry) bool {
	pool := c.pools[e.Pool]
	switch {
	case c.OriginKind != v1alpha1.OriginService && c.OriginKind != v1alpha1.OriginGateway:
		return false // The address may be a control plane endpoint.
	case c.External, e.ProxyPool != c.ProxyPool:
		return false // Only a release confirms that a provider or other proxies no longer serve it.
	case e.Phase != Allocated, len(e.Holders) != 1, c.isForeign(e):
		return false
	case pool == nil, !slices.Contains(c.Pools, e.Pool), !pool.contains(e), pool.Restoring:
		return false
	case !pool.Requestable && !slices.Contains(c.Published, e.Address), c.checkTakeOver(pool, e.Address) != nil:
		return false
	}
	return c.checkPool(pool) == nil && c.checkFrozen(e.Pool) == nil && c.checkConsent(pool, e) == nil &&
		c.checkQuota(pool, usageDelta{}) == nil
}
