package layer7

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Each Route has its own pools, although many Routes lead to the same Service. A tenant's pools with equal
// targets and settings become one Backend, so that they share a Server's memory and connections. Its ID
// depends on neither the Routes nor the endpoints, so a change to one Route affects no other.

// BackendUser is a Route, and the pool by which it refers to a Backend.
type BackendUser struct {
	Route string
	Pool  lb.PoolID
}

// UsersOf returns at least one user for each of c.Backends.
func (c *Config) UsersOf(id lb.BackendID) []BackendUser {
	if users, shared := c.SharedBackends[id]; shared {
		return users
	}
	return []BackendUser{{Route: c.Backends[id].Route, Pool: id.Pool}}
}

// sharingRoute is a Route whose rules refer to shared backends. It is immutable.
type sharingRoute struct {
	original, route *lb.Route
	// ids holds the shared backend of each pool that has one.
	ids map[lb.PoolID]lb.PoolID
	// pools holds the pools from which ids was derived.
	pools []*lb.Pool
}

// shareBackends rewrites a Route's rules to refer to backend IDs that are derived from the pools' settings. Routes
// that lead to the same Service then share one Backend, which saves the Server memory and connections. It returns the
// cached served.sharing if that is up to date.
func shareBackends(served servedRoute, snapshot *lb.Snapshot) sharingRoute {
	if served.sharing.original == served.active && served.sharing.usesPoolsOf(snapshot) {
		return served.sharing
	}

	var pools []*lb.Pool
	ids := map[lb.PoolID]lb.PoolID{}
	exclusive := exclusivePools(served.supported)
	for id := range served.supported.Backends {
		if !exclusive[id] {
			pool := snapshot.Pools[id]
			pools = append(pools, pool)
			ids[id] = served.sharedID(id, *pool)
		}
	}

	route := routeWithSharedPools(served.active, ids)
	return sharingRoute{original: served.active, route: route, ids: ids, pools: pools}
}

func (r sharingRoute) usesPoolsOf(snapshot *lb.Snapshot) bool {
	for _, pool := range r.pools {
		if snapshot.Pools[pool.ID] != pool {
			return false
		}
	}
	return true
}

// exclusivePools returns the pools of r that must not share a Backend with other Routes, such as those of mirrors,
// verified TLS or session affinity. They have their own problems or limits, or connections and sessions that must
// survive a change of their settings.
func exclusivePools(r *lb.Route) map[lb.PoolID]bool {
	pools := mirrorsOf(r)
	for id, backend := range r.Backends {
		if backend.Verify != nil || backend.Affinity {
			pools[id] = true
		}
	}

	for _, h := range hostsWithUnlisted(r) {
		for _, share := range h.Passthrough {
			pools[share.Backend.Pool] = true
		}
		for _, rule := range h.Rules {
			for _, id := range exclusiveBackends(rule) {
				pools[id.Pool] = true
			}
		}
	}
	return pools
}

func hostsWithUnlisted(r *lb.Route) []lb.VirtualHost {
	if r.Unlisted == nil {
		return r.Hosts
	}
	return append(slices.Clip(r.Hosts), *r.Unlisted)
}

// exclusiveBackends returns the backends that a rule cannot share with other Routes: its authenticator, its error
// pages, and its destinations if it authenticates. See exclusivePools.
func exclusiveBackends(rule *lb.Rule) (ids []lb.BackendID) {
	if rule.Authenticates() {
		ids = rule.Destinations() // A request can wait for a minute, and then needs the same ID.
	}
	if rule.ExternalAuth != nil {
		ids = append(ids, rule.ExternalAuth.Backend)
	}
	if rule.ErrorPages != nil {
		ids = append(ids, rule.ErrorPages.Backend)
	}
	return ids
}

// sharedID must cover everything that a Backend takes from its Route.
func (r servedRoute) sharedID(id lb.PoolID, pool lb.Pool) lb.PoolID {
	pool.ID = ""
	sum := sha256.Sum256(fmt.Appendf(nil, "%#v %#v %d", pool, r.supported.Backends[id], r.extraRequests[id]))
	return lb.PoolID(fmt.Sprintf("shared/%d-%x", pool.Port, sum[:16]))
}

// routeWithSharedPools returns a copy of r whose rules forward requests to shared backends. sharedIDs maps the
// Route's own pool IDs to the shared ones. Other pools keep their IDs, as do the references to mirrors,
// authenticators and error pages. r is not modified.
func routeWithSharedPools(r *lb.Route, sharedIDs map[lb.PoolID]lb.PoolID) *lb.Route {
	// Several hosts can point to the same Rule. Copy it once, so that they still do afterward.
	copies := map[*lb.Rule]*lb.Rule{}
	copyHost := func(h lb.VirtualHost) lb.VirtualHost {
		h.Rules = slices.Clone(h.Rules)
		for i, rule := range h.Rules {
			if copies[rule] == nil {
				copies[rule] = ruleWithSharedPools(*rule, sharedIDs)
			}
			h.Rules[i] = copies[rule]
		}
		return h
	}

	out := *r
	out.Hosts = make([]lb.VirtualHost, len(r.Hosts))
	for i, h := range r.Hosts {
		out.Hosts[i] = copyHost(h)
	}
	if r.Unlisted != nil {
		out.Unlisted = new(copyHost(*r.Unlisted))
	}
	return &out
}

// ruleWithSharedPools returns a copy of rule that refers to shared backends instead of its Route's own pools.
// A tenant's Routes that lead to the same Service then use one Backend, which saves memory and connections.
func ruleWithSharedPools(rule lb.Rule, sharedIDs map[lb.PoolID]lb.PoolID) *lb.Rule {
	replace := func(id lb.BackendID) lb.BackendID {
		if shared, ok := sharedIDs[id.Pool]; ok {
			id.Pool = shared
		}
		return id
	}

	rule.Backend = replace(rule.Backend)
	rule.Split = slices.Clone(rule.Split)
	for i, share := range rule.Split {
		rule.Split[i].Backend = replace(share.Backend)
	}
	return &rule
}
