package layer7

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

// minClientShare is the number of connections that a client keeps even if the proxy is full.
const minClientShare = 16

// connection identifies a TCP connection.
type connection struct{ local, remote netip.AddrPort }

// admission decides which connections are above a limit. It does no I/O.
type admission struct {
	// perClient is Options.ConnectionsPerClient.
	perClient int
	// trusted is limitSettings.trusted. perClient does not apply to those proxies, which carry many clients.
	trusted map[netip.AddrPort]*lb.TrustedProxies

	// round counts the calls of decide. firstSeen holds the round in which each connection appeared.
	round     int
	firstSeen map[connection]int
	// skippedRounds is true if the caller has skipped some since the last one.
	skippedRounds bool
	// quotas, load and usage are from the last round.
	quotas map[lb.TenantID]lb.Limits
	load   Load
	usage  map[lb.TenantID]dataplane.Usage
}

// connectionDecision is the result of one round.
type connectionDecision struct {
	resets   map[connection]bool
	refusals map[lb.TenantID]Refusal
	usage    map[lb.TenantID]dataplane.Usage
}

// decide runs one round of the connection limits. It returns the connections to reset, what the Server must refuse
// for each tenant, and each tenant's usage. open holds the client connections by the tenant that owns their listener,
// and capacity is the number that the Server can carry. A tenant is limited by its quota and by its share of
// capacity.
func (a *admission) decide(quotas map[lb.TenantID]lb.Limits, open map[lb.TenantID][]connection, load Load, capacity int) connectionDecision {
	a.record(open)
	v := connectionDecision{
		resets:   map[connection]bool{},
		refusals: map[lb.TenantID]Refusal{},
		usage:    make(map[lb.TenantID]dataplane.Usage, len(quotas)),
	}

	// As at layer 4, a client connection and its backend connection count as one.
	used := func(id lb.TenantID) int {
		return max(len(open[id])+load.Tenants[id].SharedConnections, load.Tenants[id].Requests)
	}
	usedByAll, onOwnListeners := 0, 0
	for id := range quotas {
		usedByAll += used(id)
		onOwnListeners += len(open[id])
	}
	available := min(capacity, load.measuredCapacity(usedByAll))

	for id, quota := range quotas {
		// This comes first, so that a client's excess does not cost other clients their new connections.
		a.limitClients(&v, open[id], math.MaxInt)
		remaining := slices.DeleteFunc(slices.Clone(open[id]), func(c connection) bool { return v.resets[c] })

		// The lower bound keeps small tenants unblocked if another one overshoots its share.
		share := max(dataplane.TenantShare(available, usedByAll-used(id)), capacity/100)
		// After skipped rounds, the connections that seem new may be much older than a lower quota.
		if _, hadQuota := a.quotas[id]; a.skippedRounds && hadQuota && !a.knowsQuota(id, quota) {
			a.admit(remaining)
		}
		a.limitTenant(&v, id, dataplane.ConnectionLimit(quota, share), remaining, load.Tenants[id])
	}

	// The lower bound keeps a tenant that fills its own listeners from closing the connections of others.
	sharedBudget := max(dataplane.TenantShare(capacity, onOwnListeners), capacity/2)
	a.limitClients(&v, open[sharedListener], sharedBudget)

	a.skippedRounds = false
	a.quotas = quotas
	a.load = load
	a.usage = v.usage
	return v
}

// measuredCapacity returns the connections in use, plus those that fit in the free memory. Unlike
// Capacity, it accounts for requests that are larger than usual.
func (l Load) measuredCapacity(used int) int {
	// Envoy sheds the load of all tenants from 78%. The difference absorbs the requests that arrive between two rounds.
	const usablePercent = 70

	if l.MemoryPercent == 0 {
		return math.MaxInt
	}
	return used + l.Capacity*max(usablePercent-l.MemoryPercent, 0)/100
}

// knowsQuota reports whether the last round has applied a tenant's quota.
func (a *admission) knowsQuota(id lb.TenantID, quota lb.Limits) bool {
	previous, known := a.quotas[id]
	return known && previous.Connections == quota.Connections
}

// admit makes connections count as older than this round.
func (a *admission) admit(connections []connection) {
	for _, c := range connections {
		a.firstSeen[c] = min(a.firstSeen[c], a.round-1)
	}
}

// record starts a round. It notes in which round each open connection first appeared, so that the limits can reset
// the newest ones, and it forgets the closed connections.
func (a *admission) record(open map[lb.TenantID][]connection) {
	a.round++
	firstSeen := make(map[connection]int, len(a.firstSeen))
	for _, connections := range open {
		for _, c := range connections {
			firstSeen[c] = cmp.Or(a.firstSeen[c], a.round)
		}
	}
	a.firstSeen = firstSeen
}

// limitTenant adds to v the resets and refusals that keep a tenant within limit, and its usage. own holds the
// connections to the tenant's own listeners. It resets only connections that are new in this round, so neither a
// lower limit nor a restart of the proxy closes an established connection.
func (a *admission) limitTenant(v *connectionDecision, id lb.TenantID, limit int, own []connection, load TenantLoad) {
	connections := len(own) + load.SharedConnections
	rejected := a.usage[id].Rejected
	if connections > limit {
		// After skipped rounds, the established connections of other clients look as new as a burst.
		sortByHeaviestClient(own)
	}
	for _, c := range own {
		if connections > limit && a.round > 1 && a.firstSeen[c] == a.round {
			v.resets[c] = true
			connections--
			rejected++
		}
	}
	if previous := a.load.Tenants[id].Refused; a.round > 1 && load.Refused > previous {
		rejected += load.Refused - previous
	}
	v.usage[id] = dataplane.Usage{Open: max(connections, load.Requests), Limit: limit, Rejected: rejected}

	refusal := Refusal{
		Connections: connections >= limit,
		// A single backend enforces the limit exactly, and must keep getting requests as others end.
		Requests: load.Requests > limit,
		// Idle connections to backends are useful, so there is room for as many as there are busy ones.
		BackendConnections: load.BackendConnections > 2*limit,
	}
	if refusal.Connections || refusal.Requests || refusal.BackendConnections {
		v.refusals[id] = refusal
	}
}

// sortByHeaviestClient puts the connections of the clients that have the most first.
func sortByHeaviestClient(connections []connection) {
	byClient := groupByClient(connections)
	slices.SortFunc(byClient, func(x, y []connection) int { return cmp.Compare(len(y), len(x)) })
	copy(connections, slices.Concat(byClient...))
}

// groupByClient keeps the order of each client's connections.
func groupByClient(connections []connection) [][]connection {
	byClient := map[netip.Prefix][]connection{}
	for _, c := range connections {
		client := fairshare.Client(c.remote.Addr())
		byClient[client] = append(byClient[client], c)
	}
	return slices.Collect(maps.Values(byClient))
}

// limitClients keeps one client address from using up the connections of a tenant or a shared listener. It adds
// to v.resets the newest connections of each client above the limit per client, or above its fair share of
// budget, which is the number for all clients together. Trusted proxies, such as a CDN, are limited only by
// that share.
func (a *admission) limitClients(v *connectionDecision, open []connection, budget int) {
	perClient := cmp.Or(a.perClient, math.MaxInt)
	if len(open) <= min(perClient, budget) {
		return
	}

	clients := groupByClient(open)
	share := max(fairShare(clients, budget), minClientShare)

	for _, connections := range clients {
		limit := share
		if slices.ContainsFunc(connections, a.isUntrusted) {
			limit = min(share, perClient)
		}
		if len(connections) <= limit {
			continue
		}
		slices.SortFunc(connections, func(x, y connection) int { return cmp.Compare(a.firstSeen[x], a.firstSeen[y]) })
		for _, c := range connections[limit:] {
			v.resets[c] = true
		}
	}
}

func (a *admission) isUntrusted(c connection) bool {
	return !a.trusted[c.local].Contains(c.remote.Addr())
}

// fairShare returns the highest limit per client with which all connections fit in the budget, or math.MaxInt if they
// fit without one. For example, clients with 2, 10 and 50 connections and a budget of 20 get the limit 9.
func fairShare(clients [][]connection, budget int) int {
	slices.SortFunc(clients, func(x, y []connection) int { return cmp.Compare(len(x), len(y)) })
	for i, connections := range clients {
		share := budget / (len(clients) - i)
		if len(connections) > share {
			return share
		}
		budget -= len(connections)
	}
	return math.MaxInt
}
