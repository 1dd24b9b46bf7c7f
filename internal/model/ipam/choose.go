package ipam

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/util/sets"
)

// MaxHolders is how many LoadBalancers can share an Address, and MaxPorts is how many ports each
// can use on it.
const (
	MaxHolders = 64
	MaxPorts   = 1000
)

// chooser holds the state of one Decide call. It chooses a LoadBalancer's addresses one IP family
// at a time.
type chooser struct {
	*Allocations
	Request
	applied func(Entry) bool

	allAllocated, allReleasing []Entry
	portsHeld                  int // number of distinct ports across all of the LoadBalancer's addresses

	family Family // the IP family for which an address is being chosen
	search search
	// newAddresses counts the IP addresses that this Decide call has allocated so far. newEntries
	// counts its new Address objects, by pool.
	newAddresses  int
	newEntries    map[string]int
	releasedPorts map[string]int      // number of ports that this decision releases, by pool
	problem       *diagnostic.Problem // the first part of the request that could not be satisfied

	wants    []Want               // what the request needs from IPAM providers
	promised sets.Set[netip.Addr] // spare addresses that older requests want

	awaited map[string][]Scope // by reason; see awaitRelease
}

func (c *chooser) recordProblem(p *diagnostic.Problem) {
	if c.problem == nil {
		c.problem = p
	}
}

func (c *chooser) addUsage(pool string, m usageDelta) {
	c.newAddresses += m.addresses
	c.newEntries[pool] += m.entries
}

// chooseFamily chooses the address for one IP family. It returns one Step, or one per port if the
// pool allocates individual ports. If nothing can be allocated, it returns only a problem that says
// why. If the request is partly satisfied, it returns both Steps and a problem.
func (c *chooser) chooseFamily(f Family) ([]Step, *diagnostic.Problem) {
	c.family = f
	var allocated []Entry
	for _, e := range c.allAllocated {
		if f.Has(e.Address) {
			allocated = append(allocated, e)
		}
	}
	if len(allocated) > 0 {
		if s := c.switchHostFamily(allocated); len(s) > 0 {
			return s, nil
		}
		return c.keepOrReplace(c.withoutReplaced(allocated))
	}
	s, rejection := c.tryRequested()
	if len(s) > 0 {
		return s, nil
	}
	if s, p := c.tryPublished(); len(s) > 0 || p != nil || rejection != nil {
		return s, cmp.Or(p, rejection)
	}
	return c.allocateAny()
}

// requested returns the requested addresses in the IP family that is being allocated.
func (c *chooser) requested() []netip.Addr {
	return slices.DeleteFunc(slices.Clone(c.Addresses), func(a netip.Addr) bool { return !c.family.Has(a) })
}

// keepOrReplace chooses the address for an IP family in which the LoadBalancer already has one. It
// keeps that address unless a different address or pool is requested and available.
func (c *chooser) keepOrReplace(allocated []Entry) ([]Step, *diagnostic.Problem) {
	requested := c.requested()
	kept := c.preferred(allocated)
	for _, e := range allocated {
		if c.satisfies(requested, e) {
			kept = e
			break
		}
	}
	keep := func() ([]Step, *diagnostic.Problem) {
		if kept.ByPort() {
			return c.keepPorts(kept, allocated)
		}
		s, problem := c.keep(kept)
		return []Step{s}, problem
	}
	var s []Step
	var rejection *diagnostic.Problem
	switch {
	case len(requested) > 0 && (c.isMisplaced(kept) || !c.satisfies(requested, kept)):
		s, rejection = c.tryRequested()
	case len(requested) > 0:
		return keep()
	case c.isMisplaced(kept):
		s, rejection = c.allocateAny()
	case c.shouldReplace(kept, allocated):
		s, rejection = c.replace(kept, allocated)
	default:
		s, problem := keep()
		return s, cmp.Or(problem, c.checkShared(kept))
	}
	if len(s) > 0 {
		return s, nil
	}
	s, problem := keep()
	switch {
	case c.isMisplaced(kept) && kept.ProxyPool != c.ProxyPool:
		problem = diagnostic.Problemf(clusterv1.ReasonNotServed, "The new class uses other proxies and needs a new address. %s To serve %s again, restore the previous class.", rejection.Message, c.describeAddress(kept))
	case problem == nil:
		problem = diagnostic.Problemf(rejection.Reason, "%s Meanwhile, the load balancer keeps %s.", rejection.Message, c.describeAddress(kept))
	}
	return s, problem
}

// preferred returns the best of the LoadBalancer's addresses, and the oldest among equals. An address of its
// own proxies comes first, because a compromised proxy of another pool can claim one in its name. The
// LoadBalancer keeps that one if it holds several in an IP family.
func (c *chooser) preferred(allocated []Entry) Entry {
	placed := slices.DeleteFunc(slices.Clone(allocated), c.isMisplaced)
	if len(placed) == 0 {
		return allocated[0]
	}

	replaced := c.replacedAddresses(placed)
	for _, e := range placed {
		if e.ProxyPool == c.ProxyPool && !slices.Contains(replaced, e.Address) {
			return e
		}
	}
	return placed[0]
}

// satisfies reports whether e provides one of the requested addresses.
func (c *chooser) satisfies(requested []netip.Addr, e Entry) bool {
	return slices.ContainsFunc(requested, func(a netip.Addr) bool {
		return a == e.Address || e.IsHostPort() && slices.Contains(c.hosts[e.ProxyPool], a)
	})
}

func (c *chooser) describeAddress(e Entry) string {
	if e.IsHostPort() {
		return "the addresses of the proxy hosts"
	}
	return e.Address.String()
}

// keep returns the step that lets the LoadBalancer keep the address of entry e, with its ports
// updated.
func (c *chooser) keep(e Entry) (Step, *diagnostic.Problem) {
	s := Step{Keep, e}
	if e.ByPort() {
		return s, nil
	}
	var problem *diagnostic.Problem
	holder, _ := e.Holder(c.Ref)
	if !slices.Equal(holder.Ports, c.Ports) {
		ports, p := c.portsOn(e, holder.Ports)
		if !slices.Equal(ports, holder.Ports) {
			s = Step{Update, e.With(c.Ref, ports)}
		}
		problem = p
	}
	if p := c.checkProxies(e); p != nil {
		problem = p
	}
	return s, problem
}

// checkProxies returns a problem if e was allocated for a proxy pool that the class no longer uses.
func (c *chooser) checkProxies(e Entry) *diagnostic.Problem {
	if e.ProxyPool == c.ProxyPool {
		return nil
	}
	return diagnostic.Problemf(clusterv1.ReasonNotServed, "The proxy pool of the load balancer class changed from %s to %s after the allocation of %s. Recreate %s, or ask the hub administrator to revert the class.",
		e.ProxyPool, c.ProxyPool, e.Key(), c.requesterName())
}

// portsOn returns the ports to allocate to the LoadBalancer on an address that it already has. It
// skips ports that other LoadBalancers use, and adds no ports if the quota is exceeded. If a
// requested port cannot be allocated, the returned problem says why.
func (c *chooser) portsOn(e Entry, has []Port) ([]Port, *diagnostic.Problem) {
	if p := c.checkFrozen(e.Pool); p != nil && len(intersect(has, c.Ports)) < len(has) {
		return has, p // After a hub restore, proxies may still serve the removed ports, so keep them.
	}
	problem := c.checkPorts(e, c.Ports, 0)
	ports := c.Ports
	for _, h := range e.Holders {
		if h.Ref != c.Ref {
			ports = slices.DeleteFunc(slices.Clone(ports), func(p Port) bool { return slices.Contains(h.Ports, p) })
		}
	}
	if p := c.checkPorts(e, ports, len(ports)-c.portsHeld); p != nil {
		return intersect(has, ports), p
	}
	if had := intersect(has, ports); len(had) < len(ports) {
		if p := c.checkApplied(c.pools[e.Pool], e); p != nil {
			return had, p
		}
		if p := c.checkFrozen(e.Pool); p != nil {
			return had, p
		}
	}
	return ports, problem
}

func intersect(a, b []Port) []Port {
	var out []Port
	for _, p := range a {
		if slices.Contains(b, p) {
			out = append(out, p)
		}
	}
	return out
}

// portsOf returns the distinct ports that the given entries allocate to LoadBalancer r.
func portsOf(r Ref, entries []Entry) []Port {
	var out []Port
	for _, e := range entries {
		h, _ := e.Holder(r)
		if len(entries) == 1 {
			return h.Ports
		}
		out = append(out, h.Ports...)
	}
	return SortPorts(out)
}

// tryRequested allocates the first requested address that is available. If none is, it returns the
// reason why the first one was refused. It returns nil, nil if no address of the current IP family
// is requested.
func (c *chooser) tryRequested() ([]Step, *diagnostic.Problem) {
	var first *diagnostic.Problem
	for _, want := range c.requested() {
		s, p := c.tryAddress(want.Unmap())
		if p == nil {
			return s, nil
		}
		if first == nil {
			first = p
		}
	}
	return nil, first
}

func (c *chooser) tryAddress(want netip.Addr) ([]Step, *diagnostic.Problem) {
	return c.tryAllocate(want, slices.Contains(c.Published, want))
}

// tryAllocate returns the steps that give the LoadBalancer the specific address want, or the reason why it cannot
// have it. The address can be reclaimed from a pending release, shared with its holders, or newly allocated.
// implicit means that Fairlead chose want rather than the user, so the pool does not need to allow requests for
// addresses.
func (c *chooser) tryAllocate(want netip.Addr, implicit bool) ([]Step, *diagnostic.Problem) {
	for _, e := range c.allReleasing {
		if e.Address == want {
			if s := c.tryReclaim(e); len(s) > 0 {
				return s, nil
			}
		}
	}
	pool, _, _ := c.poolAt(want)
	if hosts := c.poolOfHost(want); hosts != nil && (pool == nil || c.isOccupied(pool, want)) {
		return c.allocatePorts(hosts, true) // Requesting one proxy host's IP allocates the ports on all hosts.
	}
	if pool == nil && slices.ContainsFunc(c.Pools, c.UsesIPAM) {
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressNotInPool,
			"The requested address %s is not in any address pool available to this load balancer (%s), and cannot be claimed "+
				"from an IPAM provider. Remove the request, or ask the hub administrator for a pool with that address.", want, joinOrNone(c.Pools))
	}
	if pool == nil || !slices.Contains(c.Pools, pool.Name) {
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressNotInPool, "The requested address %s is not in any address pool available to this load balancer (%s). Request another address, or remove the request.", want, joinOrNone(c.Pools))
	}
	if p := c.checkPool(pool); p != nil {
		return nil, p
	}
	if p := c.checkTakeOver(pool, want); p != nil {
		return nil, p
	}
	if c.Owner.Tenant != "" && !implicit && !pool.Requestable && !pool.Restoring {
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressNotRequestable, "Address pool %s does not allow requesting a specific address. Remove the request for %s, or ask the hub administrator to set the pool's requestable field to true.", pool.Name, want)
	}
	if p := c.checkVacant(pool, want); p != nil {
		return nil, p
	}
	if p := c.checkReserved(pool, want); p != nil {
		return nil, p
	}
	if c.Excluded.Has(want) && !c.isHeld(want) {
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is reserved for another Service, which shows it in its status. Request another address.", want)
	}
	if pool.ByPort {
		return c.portsAt(pool, want)
	}
	if e, held := c.At(want); held {
		return c.tryShare(pool, e)
	}
	if c.isHeld(want) {
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is a shared address that other load balancers already use. Request another address, or remove the request.", want)
	}
	if p := c.checkQuota(pool, usageDelta{1, 1}); p != nil {
		return nil, p
	}
	if p := c.checkFrozen(pool.Name); p != nil {
		return nil, p
	}
	return c.create(pool, want), nil
}

// tryReclaim cancels the release of an address, so that the LoadBalancer that last used it gets it
// again. It returns nil if that is not possible, for example because the address has left the pool.
func (c *chooser) tryReclaim(e Entry) []Step {
	pool := c.pools[e.Pool]
	if len(e.Holders) != 1 || e.ProxyPool != c.ProxyPool || pool == nil || !slices.Contains(c.Pools, e.Pool) || pool.Unusable != "" || !pool.Allows(c.Owner) || !pool.contains(e) || c.lostHostFamily(e) {
		return nil
	}
	if c.lacksClaim(e) || c.checkTakeOver(pool, e.Address) != nil || c.checkVacant(pool, e.Address) != nil {
		return nil
	}
	requested := c.requested()
	if !c.family.Has(e.Address) || len(requested) > 0 && !c.satisfies(requested, e) {
		return nil
	}
	if e.ByPort() {
		if s, p := c.portsAt(pool, e.Address); p == nil {
			return s
		}
		return nil
	}
	if c.checkQuota(pool, usageDelta{}) != nil {
		return nil
	}
	ports := c.Ports
	if had := intersect(e.Holders[0].Ports, ports); len(had) < len(ports) && (c.checkApplied(pool, e) != nil || c.checkFrozen(pool.Name) != nil) {
		ports = had // Restore only the previous ports. A later Decide call adds the new ones.
	}
	e = e.With(c.Ref, ports)
	e.Phase = Allocated
	return []Step{{Update, e}}
}

// allocateLowest allocates the lowest free address of the first pool that has one. It prefers IPv4 if
// either family is acceptable.
func (c *chooser) allocateLowest() ([]Step, *diagnostic.Problem) {
	if len(c.Pools) == 0 {
		return nil, diagnostic.Problemf(clusterv1.ReasonPoolNotFound, "The load balancer class has no address pools. Ask the hub administrator to add one to the class's addressPools.")
	}
	var best *diagnostic.Problem
	for _, name := range c.Pools {
		pool := c.pools[name]
		p := diagnostic.Problemf(clusterv1.ReasonPoolNotFound, "Address pool %s does not exist. If you requested this pool, check its name. Otherwise, ask the hub administrator to create it.", name)
		switch {
		case pool != nil && pool.ByPort:
			var s []Step
			s, p = c.allocatePorts(pool, false)
			if p == nil {
				return s, nil
			}
		case pool != nil:
			p = c.checkNewAllocation(pool)
		}
		if p == nil && pool.UsesIPAM() {
			var s []Step
			s, p = c.allocateSupplied(pool)
			// Later pools are used only if the provider fails.
			if p == nil || p.Reason == clusterv1.ReasonPending {
				return s, p
			}
		}
		if p == nil {
			for _, a := range pool.allocators(c.family) {
				if free, ok := c.firstFree(pool, a); ok {
					return c.create(pool, free), nil
				}
			}
			p = c.exhausted(pool)
		}
		if best == nil || rank(p.Reason) > rank(best.Reason) {
			best = p
		}
	}
	switch {
	case best.Reason == clusterv1.ReasonPoolNotAllowed && c.Owner.Tenant == "":
		best = diagnostic.Problemf(clusterv1.ReasonNamespaceNotAdmitted, "Namespace %s does not belong to a Tenant, and none of the class's address pools (%s) allows this namespace. Ask the hub administrator to set allowedConsumers.namespaceSelector on a pool.", c.Namespace, joinOrNone(c.Pools))
	case best.Reason == clusterv1.ReasonFamilyNotInPool && len(c.Pools) > 1:
		best = diagnostic.Problemf(clusterv1.ReasonFamilyNotInPool, "None of the address pools %s has %s addresses. %s", joinOrNone(c.Pools), c.family, familyFix(c.family))
	}
	return nil, best
}

func (c *chooser) create(pool *poolState, a netip.Addr) []Step {
	c.addUsage(pool.Name, usageDelta{1, 1})
	return []Step{{Create, Entry{
		Name: AddressName(a), Address: a, Pool: pool.Name, ProxyPool: c.ProxyPool, Phase: Allocated, Holders: []Holder{{Ref: c.Ref, Ports: c.Ports}},
	}}}
}

// exhausted returns the problem that the user sees when a pool has no free address. If addresses of the pool are
// being released, it also records that the request waits for them.
func (c *chooser) exhausted(pool *poolState) *diagnostic.Problem {
	resource := "address"
	if c.family != AnyFamily {
		resource = string(c.family) + " address"
	}
	releasing := ""
	if n := c.CountsOf(pool.Name).Releasing; n > 0 {
		c.awaitRelease(clusterv1.ReasonPoolExhausted, Scope{Pool: pool.Name})
		releasing = fmt.Sprintf(" (%d are being released)", n)
	}
	if c.hasReserved(pool) {
		releasing += ", apart from those in its status.reserved"
	}
	return diagnostic.Problemf(clusterv1.ReasonPoolExhausted, "Address pool %s has no free %s%s. Delete an unused %s, or ask the hub administrator to extend the pool. Allocation is retried automatically.", pool.Name, resource, releasing, c.deletableKinds())
}

// rank orders failure reasons by how close the allocation came to succeeding. If all pools fail,
// the highest-ranked reason is reported.
func rank(reason string) int {
	return slices.Index([]string{
		clusterv1.ReasonPoolNotFound, clusterv1.ReasonNotSupported, clusterv1.ReasonPoolNotAllowed, clusterv1.ReasonFamilyNotInPool,
		clusterv1.ReasonPortNotPermitted, clusterv1.ReasonQuotaExceeded, clusterv1.ReasonPending, clusterv1.ReasonHubChanged,
		clusterv1.ReasonIPAMFailed, clusterv1.ReasonPoolExhausted, clusterv1.ReasonAddressInUse, clusterv1.ReasonPortInUse,
	}, reason)
}
