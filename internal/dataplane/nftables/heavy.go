package nftables

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane/fairshare"
	"fairlead.dev/fairlead/internal/model/lb"
)

// A client stands out from the crowd if it has more than fairshare.LightClient entries, and more than one
// in crowdSize of those of its load balancer.
const crowdSize = 256

// user is a client of a load balancer.
type user struct {
	loadBalancer lb.ObjectRef
	client       netip.Prefix
}

// holdings counts the conntrack entries that use one resource: a tenant's connections, or the source
// ports toward one target port. It decides who pays when that resource runs out, and does no I/O.
type holdings map[user]int

// heaviest returns the users whose new connections must be refused. They belong to the load balancers that
// hold at least half as much as the largest. If a few clients hold most of such a load balancer's entries,
// the same rule selects among those. Otherwise the whole load balancer is in crowded.
func (h holdings) heaviest() (clients map[user]bool, crowded map[lb.ObjectRef]bool) {
	totals, largestClient := map[lb.ObjectRef]int{}, map[lb.ObjectRef]int{}
	var largest int
	for u, held := range h {
		totals[u.loadBalancer] += held
		largestClient[u.loadBalancer] = max(largestClient[u.loadBalancer], held)
		largest = max(largest, totals[u.loadBalancer])
	}

	standsOut := func(u user) bool { return h[u] > max(fairshare.LightClient, totals[u.loadBalancer]/crowdSize) }
	heldByFew := map[lb.ObjectRef]int{}
	for u, held := range h {
		if standsOut(u) {
			heldByFew[u.loadBalancer] += held
		}
	}

	clients, crowded = map[user]bool{}, map[lb.ObjectRef]bool{}
	for u, held := range h {
		switch total := totals[u.loadBalancer]; {
		case 2*total < largest:
		case 2*heldByFew[u.loadBalancer] < total:
			crowded[u.loadBalancer] = true
		case standsOut(u) && 2*held >= largestClient[u.loadBalancer]:
			clients[u] = true
		}
	}
	return clients, crowded
}

// debts returns how many entries each user must give up to free a number of them. Each one comes from the
// heaviest client of the heaviest load balancer.
func (h holdings) debts(excess int) holdings {
	if excess <= 0 {
		return nil
	}

	var tracker fairshare.Tracker[user, user]
	for u, held := range h {
		tracker.Add(u, held, user{loadBalancer: u.loadBalancer}, u)
	}

	debts := holdings{}
	for range min(excess, tracker.Held()) {
		payer := tracker.Heaviest().Oldest()
		payer.Resize(payer.Amount() - 1)
		debts[payer.Item]++
	}
	return debts
}

// pay reports whether u has a debt, and reduces it by one.
func (h holdings) pay(u user) bool {
	if h[u] == 0 {
		return false
	}
	h[u]--
	return true
}
