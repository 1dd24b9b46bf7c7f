package nftables

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

// arbiter makes the heaviest users pay when a tenant is at its connection limit, or when the source ports
// toward a target run out. It chooses the load balancers and clients whose new connections are refused.
// All others are still admitted, and it closes as many of the heaviest users' connections to make room.
//
// It runs on the limiter's goroutine after a count, and lists conntrack entries only at a limit.
type arbiter struct {
	layout            *layout
	table             limitedTable
	counts, evictions *nl.Conn
	terminator        *terminator
	shortages         *dataplane.Shortages

	// ceilings holds the number of connections that each tenant at its limit may keep.
	ceilings map[lb.TenantID]int
}

// contention is a resource that has run out.
type contention struct {
	// resource is for the log.
	resource string
	held     holdings
	// sockets holds the ports at which each user has entries.
	sockets map[user][]lb.Socket
	// toEvict holds the open connections to close. spare is the number of other entries to delete.
	toEvict holdings
	spare   int
}

func newContention(resource string) *contention {
	return &contention{resource: resource, held: holdings{}, sockets: map[user][]lb.Socket{}}
}

// add accepts a nil receiver, which stands for a resource that has room.
func (c *contention) add(u user, at lb.Socket) {
	if c == nil {
		return
	}
	c.held[u]++
	if !slices.Contains(c.sockets[u], at) {
		c.sockets[u] = append(c.sockets[u], at)
	}
}

// round holds the contentions that follow one count.
type round struct {
	tenants map[lb.TenantID]*contention
	paths   map[targetPath]*contention
	// tenantsByMark and owners are copies from the table.
	tenantsByMark map[mark]lb.TenantID
	owners        map[lb.Socket]lb.FrontendID
}

// userOf returns the load balancer and client that a conntrack entry counts toward. The load balancer has no name if
// its port was removed or now belongs to another tenant.
func (r *round) userOf(f *flow) user {
	tenant := r.tenantsByMark[f.mark.withoutState()]
	u := user{
		loadBalancer: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(tenant)},
		protocol:     f.protocol,
		client:       fairshare.Client(f.client.Addr()),
		unanswered:   f.isUnanswered(),
	}
	if owner := r.owners[f.socket()]; owner.Tenant == tenant {
		u.loadBalancer.Name = owner.LoadBalancer
	}
	return u
}

func (u user) tenant() lb.TenantID { return lb.TenantID(u.loadBalancer.Namespace) }

// excesses returns how many connections each tenant at its limit must give up. A tenant keeps those that it
// had when it reached the limit, because a lower quota or share must not end connections. The exception is
// overflow, the number of open connections that leave too little of the conntrack table. The arbiter closes
// that many connections of the heaviest users, which makes room for the lighter ones that it still admits.
func (a *arbiter) excesses(usage map[lb.TenantID]dataplane.Usage, overflow int) map[lb.TenantID]int {
	excesses, ceilings := map[lb.TenantID]int{}, map[lb.TenantID]int{}
	for id, u := range usage {
		if u.Open < u.Limit {
			continue
		}
		ceiling := u.Open - max(overflow, 0)
		if previous, wasAtLimit := a.ceilings[id]; wasAtLimit {
			ceiling = min(ceiling, previous)
		}
		ceilings[id] = max(ceiling, u.Limit)
		excesses[id] = u.Open - ceilings[id]
	}
	a.ceilings = ceilings
	return excesses
}

// settle handles the tenants at their connection limit, and the target ports that are short of source ports. It
// returns the set elements that refuse new connections of the heaviest load balancers and clients, and closes some of
// their connections to make room for the others. excesses is the number to close for each tenant. settle updates
// ports.
func (a *arbiter) settle(excesses map[lb.TenantID]int, ports sourcePortCounter) (blockList, error) {
	r := &round{tenants: map[lb.TenantID]*contention{}, paths: map[targetPath]*contention{}}
	for id := range excesses {
		r.tenants[id] = newContention("the tenant's connections")
	}
	for path, usage := range ports {
		if usage.ports >= a.layout.sourcePorts.limit() {
			r.paths[path] = newContention("the source ports toward " + path.target.String())
		}
	}
	if len(r.tenants)+len(r.paths) == 0 {
		return nil, nil
	}

	r.tenantsByMark, r.owners = a.table.tenantsByMark(), a.table.owners()
	err := a.dump(func(f *flow) {
		if f.isOpen() {
			u := r.userOf(f)
			r.tenants[u.tenant()].add(u, f.socket())
			r.paths[f.path()].add(u, f.socket())
		}
	})
	if err != nil {
		return nil, err
	}

	refused := blockList{}
	var mustClose bool
	for id, c := range r.tenants {
		clients, crowded := c.held.heaviest()
		a.refuse(refused, c, clients, crowded)
		c.toEvict = c.held.evictions(excesses[id])
		mustClose = mustClose || len(c.toEvict) > 0
	}
	for path, c := range r.paths {
		a.shareSourcePorts(refused, c, ports[path])
		mustClose = mustClose || len(c.toEvict) > 0 || c.spare > 0
	}
	if !mustClose {
		return refused, nil
	}
	return refused, a.evict(r, ports)
}

// shareSourcePorts decides whom to refuse and how many entries to free when masquerading runs short of source ports
// toward one target port. A load balancer whose load comes from many light clients is refused only if a lighter load
// balancer uses the same target port. Otherwise it may use all ports, and the fault SourcePortsExhausted then lets a
// peer take over.
func (a *arbiter) shareSourcePorts(refused blockList, c *contention, usage *pathUsage) {
	ranges := a.layout.sourcePorts
	c.spare = usage.ports - ranges.ceiling()
	if usage.open < ranges.limit() {
		return
	}
	clients, crowded := c.held.heaviest()
	if len(crowded) > 0 && !c.held.hasLoadBalancerBeside(crowded) {
		return
	}

	usage.isShared = true
	a.refuse(refused, c, clients, crowded)
	excess := max(usage.open-ranges.ceiling(), 0)
	c.toEvict = c.held.evictions(excess)
	c.spare -= excess
}

// refuse adds set elements to refused for the result of holdings.heaviest. A heavy client is refused at the ports
// that it uses. A crowded load balancer, where no few clients cause the load, refuses all clients at its busy ports.
func (a *arbiter) refuse(refused blockList, c *contention, clients map[user]bool, crowded map[party]bool) {
	for u, sockets := range c.sockets {
		isRefused := clients[u] || crowded[u.loadBalancerParty()]
		if !isRefused || u.loadBalancer.Name == "" {
			continue
		}

		cause := blockCause{loadBalancer: u.loadBalancer, resource: c.resource}
		for _, at := range sockets {
			f := a.layout.familyOf(at.Address)
			if clients[u] {
				cause.client = u.client
				refused[blockKey{f.limitedClients, string(clientKey(at, u.client))}] = cause
			} else {
				refused[blockKey{f.limitedPorts, string(nft.SocketKey(at))}] = cause
			}
		}
	}
}

// evict frees the resources that have run out. It closes as many connections of each user as contention.toEvict says. To
// free source ports, it also deletes the entries of closed connections and unanswered UDP flows.
func (a *arbiter) evict(r *round, ports sourcePortCounter) error {
	var queue flowQueue
	err := a.dump(func(f *flow) {
		u := r.userOf(f)
		tenant, path := r.tenants[u.tenant()], r.paths[f.path()]
		evictForTenant := f.isOpen() && tenant != nil && tenant.toEvict.take(u)
		evictForPath := f.isOpen() && path != nil && path.toEvict.take(u)

		switch {
		case evictForTenant || evictForPath:
			queue.toTerminate = append(queue.toTerminate, f.clone())
			a.shortages.Record(u.loadBalancer)
		case path != nil && path.spare > 0 && f.isSpare() && f.delete(a.evictions) == nil:
			path.spare--
			ports[f.path()].ports--
		}
	})
	a.terminator.process(&queue, time.Now(), &scanResult{})
	return err
}

func (a *arbiter) dump(each func(*flow)) error {
	if err := dumpFlows(a.counts, markBase, markMask, each); err != nil && !errors.Is(err, nl.ErrInterrupted) {
		return fmt.Errorf("listing conntrack entries: %w", err)
	}
	return nil
}

// clientKey is the key of an element of family.limitedClients.
func clientKey(at lb.Socket, client netip.Prefix) []byte {
	return append(nft.SocketKey(at), client.Addr().AsSlice()...)
}

// client loads the address of fairshare.Client.
func (f *family) client() nft.Field {
	if f.Is4() {
		return f.Source()
	}
	return f.Source().Masked(fairshare.ClientMask6()...)
}
