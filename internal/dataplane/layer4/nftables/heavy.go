package nftables

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

// user is a client of a load balancer. Each protocol counts separately, because anyone can forge the source of
// a datagram, which must not cost that client its TCP connections.
type user struct {
	loadBalancer lb.ObjectRef
	protocol     byte
	client       netip.Prefix
	// unanswered is true for the client's UDP flows that no target has answered.
	unanswered bool
}

// party holds the users that compete with other parties as one. It is either a load balancer, or a client that
// uses several and holds more than any of them.
type party struct {
	loadBalancer lb.ObjectRef
	protocol     byte
	client       netip.Prefix
}

func (u user) loadBalancerParty() party {
	return party{loadBalancer: u.loadBalancer, protocol: u.protocol}
}
func (u user) clientParty() party { return party{client: u.client, protocol: u.protocol} }

// holdings counts the conntrack entries that use one resource: a tenant's connections, or the source
// ports toward one target port. It decides who pays when that resource runs out, and does no I/O.
type holdings map[user]int

// parties returns a function that tells in which group a user competes for the resource. That is normally its load
// balancer. A client that holds more than any one load balancer is its own group, so that it cannot hide by spreading
// its connections over several.
func (h holdings) parties() func(user) party {
	byLoadBalancer, byClient := map[party]int{}, map[party]int{}
	largest := fairshare.LightClient
	for u, held := range h {
		byClient[u.clientParty()] += held
		byLoadBalancer[u.loadBalancerParty()] += held
		largest = max(largest, byLoadBalancer[u.loadBalancerParty()])
	}

	return func(u user) party {
		if byClient[u.clientParty()] > largest {
			return u.clientParty()
		}
		return u.loadBalancerParty()
	}
}

// heaviest chooses whose new connections are refused when a tenant's connections or the source ports run out.
// It looks at the parties (usually load balancers) that hold at least half as much as the largest. If a few
// clients hold most of such a party's entries, it returns the heaviest of them in clients. Otherwise the
// whole load balancer is in crowded.
func (h holdings) heaviest() (clients map[user]bool, crowded map[party]bool) {
	partyOf := h.parties()
	totals, largestUser := map[party]int{}, map[party]int{}
	var largest int
	for u, held := range h {
		p := partyOf(u)
		totals[p] += held
		largestUser[p] = max(largestUser[p], held)
		largest = max(largest, totals[p])
	}

	standsOut := func(u user) bool {
		p := partyOf(u)
		return p.client.IsValid() || fairshare.StandsOut(h[u], totals[p])
	}
	heldByFew := map[party]int{}
	for u, held := range h {
		if standsOut(u) {
			heldByFew[partyOf(u)] += held
		}
	}

	clients, crowded = map[user]bool{}, map[party]bool{}
	for u, held := range h {
		switch p := partyOf(u); {
		case 2*totals[p] < largest:
		case 2*heldByFew[p] < totals[p]:
			crowded[p] = true
		case standsOut(u) && 2*held >= largestUser[p]:
			clients[u] = true
		}
	}
	return clients, crowded
}

// hasLoadBalancerBeside reports whether a load balancer that is not in crowded has entries.
func (h holdings) hasLoadBalancerBeside(crowded map[party]bool) bool {
	for u := range h {
		if u.loadBalancer.Name != "" && !crowded[u.loadBalancerParty()] {
			return true
		}
	}
	return false
}

// evictions returns how many connections each client of a load balancer must lose, so that excess connections are
// freed when a limit is reached. Each one comes from the heaviest user of the heaviest party (see parties).
// The unanswered UDP flows of a party count as one user, so that datagrams from many forged addresses do not
// make a real client the heaviest.
func (h holdings) evictions(excess int) holdings {
	if excess <= 0 {
		return nil
	}

	partyOf := h.parties()
	var tracker fairshare.Tracker[any, user]
	for u, held := range h {
		pooled := u
		if u.unanswered {
			pooled = user{unanswered: true}
		}
		tracker.Add(u, held, partyOf(u), pooled, u)
	}

	toEvict := holdings{}
	for range min(excess, tracker.Held()) {
		victim := tracker.Heaviest().Oldest()
		victim.Resize(victim.Amount() - 1)
		toEvict[victim.Item]++
	}
	return toEvict
}

// take subtracts one connection from u, and reports whether u had any left.
func (h holdings) take(u user) bool {
	if h[u] == 0 {
		return false
	}
	h[u]--
	return true
}
