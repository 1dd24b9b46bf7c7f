package ipam

import (
	"slices"
)

// Peers describes the other proxies that may serve an address. Adopt consults it when, after a hub
// restore, one proxy's report contradicts the Address object.
type Peers struct {
	// Confirming lists the proxies that serve the address as its Address object specifies and are in
	// sync with the hub.
	Confirming []string
	// Overruled is called for a proxy whose report contradicts the Address object. It returns true if
	// that report should be ignored in favor of the proxies in Confirming.
	Overruled func(proxy string) bool
	// Unverified lists the proxies that have been configured by this hub but whose current
	// configuration is unknown. They may be serving the address as its Address object specifies.
	Unverified []string
	// PriorClaimants lists the proxies whose earlier reports were used to rebuild the Address object.
	// It omits those that are out of service.
	PriorClaimants []string
}

// Adoption is the decision on how to rebuild one Address object after a hub restore.
type Adoption struct {
	// Step is the write to perform. Its action is Keep if no write is needed.
	Step
	// Stale lists the proxies that are considered outdated: they contradict the Address object, while
	// other proxies agree with it.
	Stale []string
	// Conflicting lists proxies that disagree about which LoadBalancer uses the address, when the
	// manager cannot tell which proxy is right. The Address is left unchanged.
	Conflicting []string
	// NoPool is true if no address pool contains the address, so no Address object can be created for
	// it.
	NoPool bool
	// Full is true if more than MaxHolders LoadBalancers would share the address.
	Full bool
}

// Adopt decides how to update an Address object to match what the proxies still serve after a hub
// restore or replacement. claims must hold every proxy's report for the address. The reports
// override the object unless proxies contradict each other. Adopt does not modify the allocations.
func (l *Allocations) Adopt(w Key, claims []Claim, peers Peers) Adoption {
	e, held := l.Get(w.Name())
	keep := Adoption{Step: Step{Keep, e}}
	if len(claims) == 0 {
		return keep
	}
	if conflicting := conflictingProxies(claims); conflicting != nil {
		keep.Conflicting = conflicting
		return keep
	}
	pool, ok := l.PoolOf(w)
	switch {
	case !held && !ok:
		keep.NoPool = true
		return keep
	case !held && l.conflictsInGranularity(w):
		keep.Conflicting = claimants(claims)
		return keep
	}
	next, action := e, Update
	if !held {
		next, action = Entry{Name: w.Name(), Address: w.Address, Port: w.Port, Pool: pool, ProxyPool: claims[0].ProxyPool}, Create
	}
	left := l.remainingHolders(e, claims)
	holders, replaced := mergeClaims(left, claims)
	contested := held && (e.ProxyPool != claims[0].ProxyPool || !slices.EqualFunc(left, e.Holders, equalHolders) || replaced && e.Phase != Moved)
	switch {
	case !contested && e.Phase == Moved:
		return keep
	case !contested:
	case e.Phase == Allocated && len(peers.Confirming) > 0:
		for _, p := range claimants(claims) {
			if peers.Overruled(p) && !l.isRestoring(e.Pool) {
				keep.Stale = append(keep.Stale, p)
			} else {
				keep.Conflicting = append(keep.Conflicting, p)
			}
		}
		if len(keep.Conflicting) > 0 {
			keep.Conflicting = sortedUnion(keep.Conflicting, peers.Confirming)
		}
		return keep
	case e.Phase == Allocated && len(peers.Unverified) > 0:
		keep.Conflicting = sortedUnion(claimants(claims), peers.Unverified)
		return keep
	case len(peers.PriorClaimants) > 0 || e.Phase == Moved:
		keep.Conflicting = sortedUnion(claimants(claims), peers.PriorClaimants)
		return keep
	}
	next.Holders, next.Phase, next.ProxyPool = holders, Allocated, claims[0].ProxyPool
	keep.Full = len(next.Holders) > MaxHolders
	if keep.Full || held && next.Equal(e) {
		return keep
	}
	return Adoption{Step: Step{action, next}}
}

// conflictsInGranularity reports whether w is a port of an address that is allocated as a whole, or
// a whole address that has individually allocated ports.
func (l *Allocations) conflictsInGranularity(w Key) bool {
	if w.Port == (Port{}) {
		return l.portEntries[w.Address] > 0
	}
	_, whole := l.byAddress[w.Address]
	return whole
}

// mergeClaims rebuilds the holders of an Address after a hub restore. It adds the ports that proxies report
// serving (claims) to each LoadBalancer's recorded ports in left. If the total would exceed MaxPorts, only the
// reported ports are kept and replaced is true.
func mergeClaims(left []Holder, claims []Claim) (holders []Holder, replaced bool) {
	e := Entry{Holders: left}
	for ref, ports := range claimedPorts(claims) {
		has, _ := e.Holder(ref)
		both := SortPorts(slices.Concat(has.Ports, ports))
		if len(both) > MaxPorts {
			both, replaced = ports, true
		}
		e = e.With(ref, both)
	}
	return e.Holders, replaced
}

// claimedPorts returns the ports that any proxy serves for each LoadBalancer.
func claimedPorts(claims []Claim) map[Ref][]Port {
	out := map[Ref][]Port{}
	for _, c := range claims {
		out[c.Holder.Ref] = SortPorts(slices.Concat(out[c.Holder.Ref], c.Holder.Ports))
	}
	return out
}

// isRestoring reports whether an AddressPool has spec.restoring set. Its Address objects may then
// come from an outdated backup, so they cannot settle a disagreement between proxies.
func (l *Allocations) isRestoring(pool string) bool {
	p := l.pools[pool]
	return p != nil && p.Restoring
}

// remainingHolders returns the LoadBalancers that may keep using the address e after a hub restore.
// Each loses the ports that proxies serve for another LoadBalancer. A LoadBalancer is omitted if it
// has no port left or the pool's sharing policy excludes it.
func (l *Allocations) remainingHolders(e Entry, claims []Claim) []Holder {
	share := SharingNamespace
	if p := l.pools[e.Pool]; p != nil {
		share = p.SharingPolicy
	}
	var out []Holder
	for _, h := range e.Holders {
		claims := slices.Clone(claims)
		claimed := slices.ContainsFunc(claims, func(c Claim) bool { return c.Holder.Ref == h.Ref })
		claims = slices.DeleteFunc(claims, func(c Claim) bool { return c.Holder.Ref == h.Ref })
		if !claimed && slices.ContainsFunc(claims, func(c Claim) bool {
			return e.Phase != Allocated || share == SharingNone || share != SharingAny && c.Holder.Namespace != h.Namespace
		}) {
			continue
		}
		had := len(h.Ports)
		for _, c := range claims {
			h.Ports = slices.DeleteFunc(slices.Clone(h.Ports), func(p Port) bool { return slices.Contains(c.Holder.Ports, p) })
		}
		if claimed || len(h.Ports) > 0 || had == 0 {
			out = append(out, h)
		}
	}
	return out
}

func equalHolders(a, b Holder) bool {
	return a.Ref == b.Ref && slices.Equal(a.Ports, b.Ports) && a.Settings.equal(b.Settings)
}

// conflictingProxies returns the proxies that disagree about how an address is used, or that together report
// more than MaxPorts ports for one LoadBalancer. After a hub restore, Adopt does not rebuild an Address from
// such reports.
func conflictingProxies(claims []Claim) []string {
	for i, a := range claims {
		for _, b := range claims[:i] {
			if a.ProxyPool != b.ProxyPool || a.Holder.Ref != b.Holder.Ref && len(intersect(a.Holder.Ports, b.Holder.Ports)) > 0 {
				return sortedUnion([]string{a.Proxy}, []string{b.Proxy})
			}
		}
	}
	for ref, ports := range claimedPorts(claims) {
		if len(ports) > MaxPorts {
			return claimants(slices.DeleteFunc(slices.Clone(claims), func(c Claim) bool { return c.Holder.Ref != ref }))
		}
	}
	return nil
}

func claimants(claims []Claim) []string {
	var out []string
	for _, c := range claims {
		out = append(out, c.Proxy)
	}
	return sortedUnion(out, nil)
}

func sortedUnion(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
