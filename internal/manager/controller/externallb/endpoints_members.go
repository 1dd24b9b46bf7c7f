package externallb

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/verdict"
	"k8s.io/apimachinery/pkg/util/sets"
)

// member is a proxy and its place in the external load balancers of its pool.
type member struct {
	*proxystate.Proxy
	state v1alpha1.ExternalTraffic
	// published is when all EndpointSlices first reflected state, or zero.
	published time.Time
	// terminating is true for the first half of the deregistration time after a draining proxy starts to
	// leave. The load balancer's health checks already fail then. But MetalLB, which would move open
	// connections too, keeps using the Node while the proxy closes its HTTP connections.
	terminating bool
	// outdoneSince holds the addresses that another member serves better, and when that began.
	outdoneSince map[netip.Addr]time.Time
}

// memberRank orders proxies from worst to best. The proxies with the best rank in a pool get the traffic, so a
// pool has endpoints even if all of its proxies are failing or draining.
type memberRank int

const (
	rankDown memberRank = iota
	rankDrained
	rankFailingAndDraining
	rankFailing
	rankDraining
	rankServing
)

// rank returns how suitable a proxy is for the traffic of external load balancers. The proxies with the best
// rank in a pool become the ready endpoints of their Services. A draining or unconfirmed proxy ranks lower if
// it is not a ready endpoint, so that it can keep its traffic but does not easily get new traffic.
func (m *member) rank() memberRank {
	v := m.Verdict()
	isFailing := v.Fitness == v1alpha1.ProxyFailing
	switch {
	case v.Fitness == v1alpha1.ProxyStopping, v.Contact == verdict.Expired, v.Contact == verdict.Unconfirmed && !m.state.IsReady():
		return rankDown
	case m.Draining && !m.state.IsReady():
		return rankDrained
	case m.Draining && isFailing:
		return rankFailingAndDraining
	case isFailing:
		return rankFailing
	case m.Draining:
		return rankDraining
	default:
		return rankServing
	}
}

// canReplace reports whether a draining proxy may leave because this one receives traffic, and serves each
// of the addresses as well.
func (m *member) canReplace(draining *member, addresses []netip.Addr) bool {
	if m.state != v1alpha1.ExternalReceiving || m.Verdict().Contact == verdict.Unconfirmed {
		return false
	}
	return !slices.ContainsFunc(addresses, func(a netip.Addr) bool {
		isUnproved := !m.HasProved(a) && draining.HasProved(a)
		return isUnproved || m.Impaired[a].OfHost || m.IsOutdone(a, []*proxystate.Proxy{draining.Proxy})
	})
}

func (m *member) enter(state v1alpha1.ExternalTraffic) {
	if state != m.state {
		m.state = state
		m.published = time.Time{}
		m.terminating = state == v1alpha1.ExternalLeaving && m.Draining
	}
}

// expire completes a proxy's state Joining or Leaving once the EndpointSlices have shown it for delay, the
// time that external load balancers need to notice a change. The proxy then counts as receiving their
// traffic, so that a draining peer may leave, or as no longer receiving any.
func (m *member) expire(now time.Time, delay time.Duration) {
	if m.published.IsZero() {
		return
	}

	elapsed := now.Sub(m.published)
	if elapsed >= delay/2 {
		m.terminating = false
	}
	if elapsed < delay {
		return
	}
	if m.state == v1alpha1.ExternalJoining {
		m.enter(v1alpha1.ExternalReceiving)
	}
	if m.state == v1alpha1.ExternalLeaving {
		m.enter(v1alpha1.ExternalNone)
	}
}

// memberDemand says how much the load balancers need a proxy.
type memberDemand int

const (
	memberUnneeded memberDemand = iota
	memberAwaitsReplacement
	memberNeeded
)

// addDemands records in demands which proxies (members) external load balancers must send the traffic of one
// IP family to: those with the best rank, and a working proxy that is draining while no better one can replace
// it for the pool's addresses. It never lowers a demand, so calls for both families combine.
func addDemands(demands map[*member]memberDemand, members []*member, addresses []netip.Addr, ipv6 bool) {
	var candidates, usable []*member
	for _, m := range members {
		if _, ok := m.EndpointAddress(ipv6); !ok {
			continue
		}
		candidates = append(candidates, m)
		// Most load balancers skip an excluded Node, so its proxy replaces no other.
		if !m.NodeExcluded {
			usable = append(usable, m)
		}
	}
	if len(usable) == 0 {
		usable = candidates
	}

	best := rankDown
	for _, m := range usable {
		best = max(best, m.rank())
	}

	for _, m := range candidates {
		replaces := func(other *member) bool { return other.rank() == best && other.canReplace(m, addresses) }
		if m.rank() >= best {
			demands[m] = memberNeeded
		} else if m.rank() == rankDraining && !slices.ContainsFunc(usable, replaces) {
			demands[m] = max(demands[m], memberAwaitsReplacement)
		}
	}
}

// follow moves a proxy into or out of the external load balancers in front of its pool. An unneeded proxy
// starts to leave them, and a needed one starts to join. A draining proxy that has no replacement becomes
// Required, and keeps its traffic.
func (m *member) follow(demand memberDemand) {
	switch {
	case demand == memberUnneeded:
		if m.state != v1alpha1.ExternalNone {
			m.enter(v1alpha1.ExternalLeaving)
		}
	case demand == memberNeeded && m.Draining:
		m.enter(v1alpha1.ExternalRequired)
	case m.state != v1alpha1.ExternalReceiving:
		m.enter(v1alpha1.ExternalJoining)
	}
}

// targetFaultDelay is how long a peer must serve an address better before a proxy leaves that load balancer. The
// targets may have failed for all proxies, which takes each of them a different time to notice.
const targetFaultDelay = 15 * time.Second

// readyMembers returns the proxies that get the traffic of the pool, unless they are outdone for an address.
func readyMembers(members []*member) (ready []*proxystate.Proxy) {
	for _, m := range members {
		if m.state.IsReady() && !m.NodeExcluded {
			ready = append(ready, m.Proxy)
		}
	}
	return ready
}

// trackOutdone records for which addresses a ready peer serves better than m, and since when. It reports
// whether targetFaultDelay is still running for one of them.
func (m *member) trackOutdone(ready []*proxystate.Proxy, now time.Time) (isWaiting bool) {
	previous := m.outdoneSince
	m.outdoneSince = map[netip.Addr]time.Time{}
	for _, a := range m.OutdoneAddresses(ready) {
		m.outdoneSince[a] = cmp.Or(previous[a], now)
		isWaiting = isWaiting || now.Sub(m.outdoneSince[a]) < targetFaultDelay
	}
	return isWaiting
}

// chooseEndpoints returns the proxies that get the traffic of address a. current holds those that get it now.
// Unknown is not healthy, so missing evidence neither adds a proxy nor removes one:
//
//  1. A ready member joins once it has proved that it can serve the address, unless another serves it better.
//  2. It leaves if another serves it better: at once if its own host is at fault, and otherwise after
//     targetFaultDelay.
//  3. If none of those can serve the address, an unreachable or failing proxy that could do so stays.
//  4. If these rules select no proxy, all ready members get the traffic.
func chooseEndpoints(a netip.Addr, members []*member, current sets.Set[string], now time.Time) sets.Set[string] {
	ready := slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return !m.state.IsReady() })
	candidates := slices.DeleteFunc(slices.Clone(ready), func(m *member) bool { return !current.Has(m.Name) && !m.HasProved(a) })
	rivals := readyMembers(candidates)
	chosen := slices.DeleteFunc(candidates, func(m *member) bool {
		if current.Has(m.Name) {
			return m.mustLeave(a, rivals, now)
		}
		return !m.mayJoin(a, rivals)
	})

	mayServe := func(m *member) bool { return !m.NodeExcluded && !m.OutOfService && !m.Impaired[a].Unusable }
	if !slices.ContainsFunc(chosen, mayServe) {
		for _, m := range members {
			mayStillForward := !m.Live || m.Verdict().Fitness == v1alpha1.ProxyFailing
			if mayStillForward && current.Has(m.Name) && mayServe(m) {
				chosen = append(chosen, m)
			}
		}
	}

	// Most load balancers skip an excluded Node.
	if !slices.ContainsFunc(chosen, func(m *member) bool { return !m.NodeExcluded }) {
		chosen = ready
	}

	names := sets.New[string]()
	for _, m := range chosen {
		names.Insert(m.Name)
	}
	return names
}

func (m *member) mustLeave(a netip.Addr, rivals []*proxystate.Proxy, now time.Time) bool {
	since, isOutdone := m.outdoneSince[a]
	return isOutdone && m.IsOutdone(a, rivals) && (m.Impaired[a].OfHost || now.Sub(since) >= targetFaultDelay)
}

// mayJoin reports whether no rival serves an address better than m. One that is restarting has no verdict, but
// its kernel keeps forwarding, so it counts as having no faults.
func (m *member) mayJoin(a netip.Addr, rivals []*proxystate.Proxy) bool {
	isRestarting := func(p *proxystate.Proxy) bool { return !p.Reported }
	if m.Impaired[a].IsWorseThan(0) && slices.ContainsFunc(rivals, isRestarting) {
		return false
	}
	return !m.IsOutdone(a, rivals)
}
