package ipam

import (
	"maps"
	"math"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// SetHosts replaces the proxy host addresses, keyed by proxy pool. inactiveHosts holds the
// addresses of hosts that cannot serve now but may return.
func (l *Allocations) SetHosts(hosts, inactiveHosts map[string][]netip.Addr) {
	l.hosts, l.inactiveHosts = hosts, inactiveHosts
}

// HostPools returns the names of the pools that use proxy host addresses.
func (l *Allocations) HostPools() []string {
	var out []string
	for name, p := range l.pools {
		if p.Hosts != "" {
			out = append(out, name)
		}
	}
	return out
}

// HostPortHolders returns each LoadBalancer that has a port allocated on the host IP addresses of a proxy
// pool, without duplicates. The manager reconciles them when the addresses of those hosts change.
func (l *Allocations) HostPortHolders(proxyPool string) []Ref {
	seen := map[Ref]struct{}{}
	for w, name := range l.byPort {
		if w.Hosts == proxyPool {
			for _, h := range l.entries[name].Holders {
				seen[h.Ref] = struct{}{}
			}
		}
	}
	return slices.Collect(maps.Keys(seen))
}

// HoldersIn returns the LoadBalancers that have an address that a proxy pool serves. The result can contain
// duplicates. The manager refreshes their status when the proxies that announce addresses change.
func (l *Allocations) HoldersIn(proxyPool string) (out []Ref) {
	for _, e := range l.entries {
		if e.ProxyPool == proxyPool {
			for _, h := range e.Holders {
				out = append(out, h.Ref)
			}
		}
	}
	return out
}

// hostsHaveFamily reports whether a host of the proxy pool has an address in the family. It returns
// true if no host is known yet.
func (l *Allocations) hostsHaveFamily(proxyPool string, f Family) bool {
	return len(l.hosts[proxyPool]) == 0 || slices.ContainsFunc(l.hosts[proxyPool], f.Has)
}

// lostHostFamily reports whether e allocates a port on the proxy hosts' own addresses, and no host
// has an address in the IP family of e anymore.
func (l *Allocations) lostHostFamily(e Entry) bool {
	f := FamilyOf(e.Address)
	return e.IsHostPort() && !l.hostsHaveFamily(e.ProxyPool, f) && !slices.ContainsFunc(l.inactiveHosts[e.ProxyPool], f.Has)
}

// switchHostFamily handles a LoadBalancer that is served on the proxy hosts' own addresses and
// accepts either IP family. If no host has an address in the allocated family, it returns the steps
// that move the ports to the other family; otherwise it returns nil. The mismatch arises when hosts
// are replaced, or were unknown when the ports were allocated.
func (c *chooser) switchHostFamily(allocated []Entry) []Step {
	pool := allocated[0].Pool
	if c.family != AnyFamily || slices.ContainsFunc(allocated, func(e Entry) bool {
		return !c.lostHostFamily(e) || e.Pool != pool || e.ProxyPool != c.ProxyPool
	}) {
		return nil
	}
	c.releasedPorts[pool] += len(allocated)
	s, _ := c.allocateNew() // Ignore allocation failures: the LoadBalancer's status already says that no proxy host serves its current ports.
	c.releasedPorts[pool] -= len(allocated)
	return s
}

// withoutReplaced returns allocated without obsolete host ports: those in an IP family that no
// proxy host has anymore, once switchHostFamily has allocated replacements in the other family.
func (c *chooser) withoutReplaced(allocated []Entry) []Entry {
	if c.family != AnyFamily || !slices.ContainsFunc(allocated, func(e Entry) bool { return e.IsHostPort() && !c.lostHostFamily(e) }) {
		return allocated
	}
	return slices.DeleteFunc(slices.Clone(allocated), c.lostHostFamily)
}

// poolOfHost returns the first requested address pool that offers want as a proxy host's own IP
// address, or nil.
func (c *chooser) poolOfHost(want netip.Addr) *poolState {
	for _, name := range c.Pools {
		if p := c.pools[name]; p != nil && p.Hosts == c.ProxyPool && p.Hosts != "" && slices.Contains(c.hosts[p.Hosts], want) {
			return p
		}
	}
	return nil
}

// allocatePorts allocates the requested ports on the first address of the pool where all of them
// are available. explicit is true if the LoadBalancer requested a specific address. Such requests
// are allowed even while the hub is being restored from a backup.
func (c *chooser) allocatePorts(pool *poolState, explicit bool) ([]Step, *diagnostic.Problem) {
	if p := c.checkPool(pool); p != nil {
		return nil, p
	}
	if p := c.checkFamily(pool); p != nil {
		return nil, p
	}
	if p := checkAutomatic(pool); p != nil && !explicit {
		return nil, p
	}
	if pool.Hosts != "" {
		at := netip.IPv4Unspecified()
		if c.family == IPv6 || c.family == AnyFamily && !c.hostsHaveFamily(pool.Hosts, IPv4) {
			at = netip.IPv6Unspecified()
		}
		return c.portsAt(pool, at)
	}
	if pool.sizeOf(c.family) == 0 {
		return nil, c.exhausted(pool)
	}
	if at, ok := c.firstAvailable(pool); ok {
		s, p := c.portsAt(pool, at)
		if p != nil && p.Reason == clusterv1.ReasonQuotaExceeded {
			if had := c.reuseAddress(pool); len(had) > 0 {
				return had, nil
			}
		}
		return s, p
	}
	var ranges []Range
	for _, a := range pool.allocators(c.family) {
		ranges = append(ranges, a.ranges...)
	}
	if len(ranges) == 1 && ranges[0].Size() == 1 {
		return c.portsAt(pool, ranges[0].First)
	}
	return nil, diagnostic.Problemf(clusterv1.ReasonPortInUse, "Other load balancers already use %s on every address in address pool %s. Use other ports, or ask the hub administrator to extend the pool. Allocation is retried automatically.", portList(c.Ports), pool.Name)
}

// firstAvailable returns the first address of the pool on which all requested ports are available.
// It prefers one on which none is reserved.
func (c *chooser) firstAvailable(pool *poolState) (netip.Addr, bool) {
	usable := func(at netip.Addr) bool {
		return !c.Excluded.Has(at) && !c.isOccupied(pool, at) && !c.avoids(at) && c.allAvailable(pool, at)
	}
	for _, a := range pool.allocators(c.family) {
		if a.size == 0 || slices.ContainsFunc(c.Ports, func(p Port) bool { return c.portExhausted(pool, a, p) }) {
			continue
		}
		if at, ok := a.find(func(at netip.Addr) bool { return usable(at) && !c.hasReservedPort(at) }); ok {
			return at, true
		}
		if at, ok := a.find(usable); ok {
			return at, true
		}
	}
	return netip.Addr{}, false
}

// portExhausted reports whether other LoadBalancers use port p on every address in the allocator's
// ranges. It uses counters to avoid scanning the addresses.
func (c *chooser) portExhausted(pool *poolState, a *rangeAllocator, p Port) bool {
	f := FamilyOf(a.ranges[0].First)
	others := pool.addressesPerPort[familyPort{f, p}]
	for _, own := range [][]Entry{c.allAllocated, c.allReleasing} {
		for _, e := range own {
			if e.Pool == pool.Name && e.Port == p && f.Has(e.Address) && !a.skips(e.Address) {
				others--
			}
		}
	}
	return int64(others) >= a.size-a.skipped
}

// allAvailable reports whether all requested ports are available on an address, ignoring quotas.
func (c *chooser) allAvailable(pool *poolState, at netip.Addr) bool {
	return !slices.ContainsFunc(c.Ports, func(p Port) bool { return !c.available(pool, at, p) })
}

// reuseAddress allocates the ports on an address that the namespace already uses, which consumes no
// address quota. It returns nil if that is not possible.
func (c *chooser) reuseAddress(pool *poolState) []Step {
	if c.Owner.Quota.Addresses == Unlimited || c.checkQuota(pool, usageDelta{}) != nil {
		return nil
	}
	had := slices.SortedFunc(maps.Keys(c.usageOf(c.Namespace).byPort), netip.Addr.Compare)
	for _, at := range had {
		if c.family.Has(at) && pool.allocator(at).index(at) >= 0 && c.allAvailable(pool, at) {
			if s, p := c.portsAt(pool, at); p == nil {
				return s
			}
		}
	}
	return nil
}

// isInUseReason reports whether reason is a conflict that a different address might avoid.
func isInUseReason(reason string) bool {
	return reason == clusterv1.ReasonPortInUse || reason == clusterv1.ReasonAddressInUse
}

func portList(ports []Port) string {
	var names []string
	for _, p := range ports {
		names = append(names, p.String())
	}
	if len(ports) == 1 {
		return "port " + names[0]
	}
	return "one of the ports " + diagnostic.List(names, 3)
}

// portsAt allocates either all requested ports on one address or none. It serves address pools that allocate
// single ports, so that LoadBalancers share an address. It only returns the steps to take, after checking
// that the ports are available and fit the quota.
func (c *chooser) portsAt(pool *poolState, at netip.Addr) ([]Step, *diagnostic.Problem) {
	if p := c.checkVacant(pool, at); p != nil {
		return nil, p
	}

	var steps []Step
	for _, p := range c.Ports {
		s, portProblem := c.portStep(pool, at, p)
		if portProblem != nil {
			return nil, portProblem
		}
		steps = append(steps, s)
	}
	m := c.deltaFor(pool, at, steps)
	if p := c.checkQuota(pool, m); p != nil {
		return nil, p
	}
	if p := c.checkFrozen(pool.Name); p != nil && slices.ContainsFunc(steps, func(s Step) bool { return s.Action == Create }) {
		return nil, p
	}
	c.addUsage(pool.Name, m)
	return steps, nil
}

// deltaFor returns the additional quota that the steps would consume.
func (c *chooser) deltaFor(pool *poolState, at netip.Addr, steps []Step) (m usageDelta) {
	for _, s := range steps {
		if s.Action == Create {
			m.entries++
		}
	}
	if u := c.usageOf(c.Namespace); m.entries > 0 && pool.Hosts == "" && u.byPort[at] == (portCounts{}) {
		m.addresses = 1
	}
	return m
}

// portStep returns the step that gives the LoadBalancer one port on an address, or the problem that
// prevents it.
func (c *chooser) portStep(pool *poolState, at netip.Addr, p Port) (Step, *diagnostic.Problem) {
	if pool.OnlyTCP && p.Protocol != "TCP" {
		return Step{}, diagnostic.Problemf(clusterv1.ReasonPortNotPermitted,
			"Port %s is not allowed by address pool %s, which offers only TCP. "+
				"Use another class or pool, or ask the hub administrator to set mixedProtocols.", p, pool.Name)
	}
	if c.Owner.Tenant != "" && (p.Protocol == "TCP" || pool.ExternalLoadBalancer) && slices.Contains(pool.ReservedPorts, p.Number) {
		return Step{}, diagnostic.Problemf(clusterv1.ReasonPortNotPermitted,
			"Port %s is reserved in address pool %s. Use another port, or another class or pool.", p, pool.Name)
	}

	w := Key{at, pool.Hosts, p}
	e, held := c.entries[c.byPort[w]]
	switch ok := c.available(pool, at, p); {
	case ok && !held:
		return Step{Create, Entry{Name: w.Name(), Address: at, Port: p, Pool: pool.Name, ProxyPool: c.ProxyPool, Phase: Allocated, Holders: []Holder{{Ref: c.Ref, Ports: []Port{p}}}}}, nil
	case ok && e.Phase == Allocated:
		return Step{Keep, e}, nil
	case ok:
		e.Phase = Allocated
		return Step{Update, e}, nil
	}
	if pool.Hosts != "" && !pool.HostPorts.Contains(p.Number) {
		return Step{}, diagnostic.Problemf(clusterv1.ReasonPortNotPermitted, "Port %s is not allowed by address pool %s, which offers only ports %s. Use a port in that range, or another pool.", p, pool.Name, pool.HostPorts)
	}
	if whole, ok := c.At(at); ok {
		return Step{}, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "Address %s is held exclusively by %s. Request another address, or remove the request.", at, c.describeHolder(whole))
	}
	if r := c.portReservation(pool, at, p); r != nil && !held {
		return Step{}, diagnostic.Problemf(clusterv1.ReasonPortInUse,
			"%s is reserved until %s for the load balancer that released it. Wait, or use another port.",
			diagnostic.Capitalize(w.String()), r.Until.UTC().Format(time.RFC3339))
	}
	switch {
	case e.Phase == Moved:
		return Step{}, diagnostic.Problemf(clusterv1.ReasonPortInUse, "%s is reserved for a load balancer that moved to another hub cluster. Use another port, or ask the hub administrator to delete Address %s once it is unused.", diagnostic.Capitalize(w.String()), e.Name)
	case e.Phase == Releasing:
		c.awaitRelease(clusterv1.ReasonPortInUse, Scope{Name: e.Name})
		return Step{}, diagnostic.Problemf(clusterv1.ReasonPortInUse, "%s is still being released by %s. It will be allocated once all proxies have stopped serving it.", diagnostic.Capitalize(w.String()), c.describeHolder(e))
	case pool.Hosts != "":
		return Step{}, diagnostic.Problemf(clusterv1.ReasonPortInUse, "%s is held by %s. Use another port.", diagnostic.Capitalize(w.String()), c.describeHolder(e))
	}
	return Step{}, diagnostic.Problemf(clusterv1.ReasonPortInUse, "%s is held by %s. Use another port or address.", diagnostic.Capitalize(w.String()), c.describeHolder(e))
}

// available reports whether the LoadBalancer holds or can get a port on an address, ignoring
// quotas.
func (c *chooser) available(pool *poolState, at netip.Addr, p Port) bool {
	if _, whole := c.byAddress[at]; whole || pool.Hosts != "" && !pool.HostPorts.Contains(p.Number) {
		return false
	}
	name, held := c.byPort[Key{at, pool.Hosts, p}]
	if !held {
		isTaken := pool.ExternalLoadBalancer && c.isForeignNumber(at, p.Number)
		return !isTaken && c.portReservation(pool, at, p) == nil
	}
	e := c.entries[name]
	_, mine := e.Holder(c.Ref)
	return mine && e.ProxyPool == c.ProxyPool && (e.Phase == Allocated || e.Phase == Releasing && e.Pool == pool.Name)
}

func allProtocols() []string { return []string{"TCP", "UDP", "SCTP"} }

// isForeignNumber reports whether another namespace has a port number with any protocol. Some clouds
// identify a listener by its number alone, so a second protocol could replace it.
func (c *chooser) isForeignNumber(at netip.Addr, number int32) bool {
	return slices.ContainsFunc(allProtocols(), func(protocol string) bool {
		return c.isForeign(c.entries[c.byPort[Key{at, "", Port{Protocol: protocol, Number: number}}]])
	})
}

// describeHolder describes the owner of allocation e for a message. It does not reveal the names of
// other tenants' LoadBalancers.
func (c *chooser) describeHolder(e Entry) string {
	for _, h := range e.Holders {
		if h.Namespace == c.Namespace {
			return c.holderName(h)
		}
	}
	return "another tenant"
}

// keepPorts updates the allocation of a LoadBalancer that already has individual ports on an
// address. It keeps the ports that are still requested and adds the new ones that are available
// there. It moves the LoadBalancer to another address only if none of the requested ports is
// available.
func (c *chooser) keepPorts(kept Entry, allocated []Entry) ([]Step, *diagnostic.Problem) {
	pool := c.pools[kept.Pool]
	steps, all := []Step(nil), []Step(nil)
	has := map[Port]bool{}
	for _, e := range allocated {
		if !e.ByPort() || e.Address != kept.Address || e.ProxyPool != kept.ProxyPool {
			continue
		}
		has[e.Port] = true
		all = append(all, Step{Keep, e})
		if slices.Contains(c.Ports, e.Port) {
			steps = append(steps, Step{Keep, e})
		}
	}
	if p := c.checkFrozen(kept.Pool); p != nil && len(steps) < len(all) {
		return all, p // After a hub restore, proxies may still serve the removed ports, so keep them.
	}
	problem := c.checkProxies(kept)
	before := c.releasedPorts[kept.Pool]
	if c.releasable(allocated) != nil {
		c.releasedPorts[kept.Pool] += len(all) - len(steps)
	}
	if problem == nil && len(steps) < len(c.Ports) {
		var got []Step
		got, problem = c.addPorts(pool, kept, has)
		if len(got) > 0 {
			c.addUsage(pool.Name, c.deltaFor(pool, kept.Address, got))
			steps = append(steps, got...)
		}
	}
	if len(steps) > 0 {
		return steps, problem
	}
	if problem != nil && isInUseReason(problem.Reason) && len(c.requested()) == 0 {
		if s, p := c.allocateNew(); p == nil {
			return s, nil
		}
	}
	c.releasedPorts[kept.Pool] = before // The LoadBalancer keeps its old ports, so they still count against the quota.
	return all, problem
}

// addPorts returns the steps that allocate newly requested ports on the LoadBalancer's current
// address, kept.Address. It also returns a problem if some of them are unavailable.
func (c *chooser) addPorts(pool *poolState, kept Entry, has map[Port]bool) (got []Step, problem *diagnostic.Problem) {
	if pool == nil {
		return nil, diagnostic.Problemf(clusterv1.ReasonPoolNotFound, "Address pool %s no longer exists. Recreate %s, or ask the hub administrator to restore the pool.", kept.Pool, c.requesterName())
	}
	if p := c.checkPool(pool); p != nil {
		return nil, p
	}
	for _, p := range c.Ports {
		if has[p] {
			continue
		}
		s, portProblem := c.portStep(pool, kept.Address, p)
		if portProblem == nil {
			got = append(got, s)
		} else if problem == nil {
			problem = portProblem
		}
	}
	m := c.deltaFor(pool, kept.Address, got)
	u := c.usageOf(c.Namespace)
	switch q := c.Owner.Quota.Ports; {
	case q != Unlimited && len(got) > 0 && u.Ports+u.moved.ports+len(c.Ports)-c.portsHeld > q && len(c.Ports) > c.portsHeld:
		return nil, c.quotaProblem("ports", u.Ports, q, 0, u.moved.ports, len(c.Ports)-c.portsHeld)
	case m.entries == 0:
		return got, problem
	}
	if p := c.checkMaxPerTenant(pool, m.entries); p != nil {
		return nil, p
	}
	if p := c.checkFrozen(pool.Name); p != nil {
		return nil, p
	}
	return got, problem
}

// freePorts returns how many port numbers in the pool are not used by any protocol. It is the basis of the
// free count of a pool that allocates single ports. A pool with Hosts offers one range of ports on the
// proxies' own addresses, and other pools offer all ports of each address.
func (p *poolState) freePorts() int64 {
	if p.Hosts != "" {
		used := map[int32]struct{}{}
		for n := range p.portNumbers {
			if p.HostPorts.Contains(n.number) {
				used[n.number] = struct{}{}
			}
		}
		return p.HostPorts.size() - int64(len(used))
	}
	size := p.v4.size - p.v4.skipped
	if n := p.v6.size; size > math.MaxInt64-n {
		size = math.MaxInt64
	} else {
		size += n
	}
	if size > math.MaxInt64/math.MaxUint16 {
		return math.MaxInt64
	}
	free := size * math.MaxUint16
	for n := range p.portNumbers {
		if p.allocator(n.address).index(n.address) >= 0 && !p.v4.skips(n.address) {
			free--
		}
	}
	return free
}
