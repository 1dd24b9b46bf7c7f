package externallb

import (
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// proxyHealth is the part of a proxy's reports that affects the endpoints.
type proxyHealth int

const (
	proxyDown        proxyHealth = iota
	proxyUnconfirmed             // the proxy or the manager has just started
	proxyFailing
	proxyHealthy
)

// healthOf ignores failing targets, with which one tenant could remove a proxy for all others.
func healthOf(p *proxystate.Proxy) proxyHealth {
	switch {
	case !p.Live || p.OutOfService || p.NotReady == "Decommissioning":
		return proxyDown
	case p.NotReady == "ApplyFailed" || p.NotReady == "RepairFailed":
		return proxyFailing
	case !p.Renewed || !p.Reported:
		return proxyUnconfirmed
	case slices.ContainsFunc(p.OwnFailures(nil), proxystate.Failure.StopsForwarding):
		return proxyFailing
	default:
		return proxyHealthy
	}
}

// member is a proxy and its place in the external load balancers of its pool.
type member struct {
	*proxystate.Proxy
	state v1alpha1.ExternalTraffic
	// published is when all EndpointSlices first reflected state, or zero.
	published time.Time
	// terminating is true in the first half of a planned departure. Health checks fail already, but MetalLB,
	// which moves open connections too, keeps the Node while the proxy closes its HTTP connections.
	terminating bool
}

// memberRank orders proxies from worst to best. Those with the best rank get the traffic, so some always do.
type memberRank int

const (
	rankDown memberRank = iota
	rankDrained
	rankFailingAndDraining
	rankFailing
	rankDraining
	rankServing
)

func (m *member) rank() memberRank {
	health := healthOf(m.Proxy)
	switch {
	case health == proxyDown, health == proxyUnconfirmed && !m.state.IsReady():
		return rankDown
	case m.Draining && !m.state.IsReady():
		return rankDrained
	case m.Draining && health == proxyFailing:
		return rankFailingAndDraining
	case health == proxyFailing:
		return rankFailing
	case m.Draining:
		return rankDraining
	default:
		return rankServing
	}
}

func (m *member) enter(state v1alpha1.ExternalTraffic) {
	if state != m.state {
		m.state = state
		m.published = time.Time{}
		m.terminating = state == v1alpha1.ExternalLeaving && m.Draining
	}
}

// expire ends a transition that the load balancers have had time to notice.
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

// addDemands raises the demand for the members that one IP family needs.
func addDemands(demands map[*member]memberDemand, members []*member, ipv6 bool) {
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
	replacementReceives := slices.ContainsFunc(usable, func(m *member) bool {
		return m.rank() == best && m.state == v1alpha1.ExternalReceiving && healthOf(m.Proxy) != proxyUnconfirmed
	})

	for _, m := range candidates {
		if m.rank() >= best {
			demands[m] = memberNeeded
		} else if m.rank() == rankDraining && !replacementReceives {
			demands[m] = max(demands[m], memberAwaitsReplacement)
		}
	}
}

// follow moves the member to the state that a demand calls for.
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
