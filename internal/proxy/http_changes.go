package proxy

import (
	"errors"
	"maps"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/wake"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// httpGracePeriod is how long reports wait for an HTTP update, so that an ordinary one costs no
	// extra API writes. After that, they list the unconfirmed changes as exceptions.
	httpGracePeriod = 2 * time.Second
	// firstHTTPGracePeriod also allows for nginx to start, or for Envoy to reconnect.
	firstHTTPGracePeriod = 10 * time.Second
)

var errHTTPUnconfirmed = errors.New("the update is still running")

// httpChanges tracks the changes that the manager may be waiting for, and that the HTTP data plane
// has not confirmed. The numbers in its fields are those of httpUpdater's requests.
type httpChanges struct {
	// awaited is the latest request with such a change, and confirmed is the latest one that is applied.
	awaited, confirmed int
	// graceEnd ends the grace period of the oldest unconfirmed change. nextGraceEnd ends that of the
	// oldest one that the running update does not include. Each is zero if there is no such change.
	graceEnd, nextGraceEnd time.Time

	ports map[lb.FrontendID]portChange
	// targets holds the request in which each target stopped receiving HTTP requests.
	targets map[tenantTarget]int

	// routesVersion is the resource version up to which the Routes are applied. It is valid only for
	// the hub that routesGeneration identifies.
	routesVersion    string
	routesGeneration int
}

type portChange struct {
	// request made the latest change. addedBy added the port, and is 0 if it was already served.
	request, addedBy int
	removed          bool
}

type tenantTarget struct {
	tenant lb.TenantID
	key    lb.TargetKey
}

func newHTTPChanges() *httpChanges {
	return &httpChanges{ports: map[lb.FrontendID]portChange{}, targets: map[tenantTarget]int{}}
}

// settled reports whether the data plane has confirmed all changes.
func (c *httpChanges) settled() bool { return c.awaited <= c.confirmed }

// inGracePeriod reports whether changes are unconfirmed, and reports still wait for them.
func (c *httpChanges) inGracePeriod() bool { return !c.settled() && !wake.Due(c.graceEnd) }

// overdue reports whether changes are unconfirmed, and reports no longer wait for them.
func (c *httpChanges) overdue() bool { return !c.settled() && wake.Due(c.graceEnd) }

// record notes the HTTP ports and targets that a request changes, and makes reports wait for the request if
// the manager may be waiting for it. Changes that only add targets or alter their health cause no wait.
// before and next are the Configs around the request; before is nil for the first one.
func (c *httpChanges) record(request int, before, next *lb.Config, changes lb.Changes) {
	for _, change := range changes.HTTPFrontends {
		port := c.ports[change.ID]
		port.request = request
		port.removed = change.New == nil
		if change.Old == nil {
			port.addedBy = request
		}
		c.ports[change.ID] = port
	}
	if before == nil {
		c.await(request, firstHTTPGracePeriod)
		return
	}

	removedTargets := removedHTTPTargets(before, next, changes)
	for _, target := range removedTargets {
		c.targets[target] = request
	}

	if len(changes.HTTPFrontends)+len(changes.Routes)+len(removedTargets) > 0 || changesRoutePool(next, changes) {
		c.await(request, httpGracePeriod)
	}
}

// await makes reports wait for a request. It does not extend a grace period that is already running, so a
// stream of changes cannot delay reports forever.
func (c *httpChanges) await(request int, grace time.Duration) {
	end := time.Now().Add(grace)
	c.awaited = request
	if c.graceEnd.IsZero() {
		c.graceEnd = end
	}
	if c.nextGraceEnd.IsZero() {
		c.nextGraceEnd = end
	}
}

// updateStarted records that the running update includes all changes so far.
func (c *httpChanges) updateStarted() { c.nextGraceEnd = time.Time{} }

// confirm records that the data plane has applied all requests up to request, and forgets their changes.
// state is the State whose Config it applied.
func (c *httpChanges) confirm(request int, state *report.State) {
	c.confirmed = request
	c.graceEnd = c.nextGraceEnd
	maps.DeleteFunc(c.ports, func(_ lb.FrontendID, port portChange) bool { return port.request <= request })
	maps.DeleteFunc(c.targets, func(_ tenantTarget, removedBy int) bool { return removedBy <= request })
	c.confirmRoutes(state)
}

// confirmRoutes records that the Routes of state are applied, unless newer ones already are.
func (c *httpChanges) confirmRoutes(state *report.State) {
	version := state.Versions[watch.Routes]
	sameHub := state.Generation == c.routesGeneration
	if state.Generation > c.routesGeneration || sameHub && watch.Newer(version, c.routesVersion) {
		c.routesVersion = version
		c.routesGeneration = state.Generation
	}
}

// neverServed reports whether the data plane has yet to confirm that it opened a port.
func (c *httpChanges) neverServed(id lb.FrontendID) bool { return c.ports[id].addedBy > c.confirmed }

// observation counts one open connection for each port and target whose removal the HTTP data plane has not
// confirmed. Otherwise the manager could consider it drained while it still gets requests.
func (c *httpChanges) observation() dataplane.Observation {
	o := dataplane.Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{}, Closing: map[lb.FrontendID]int64{}}
	for id, port := range c.ports {
		if port.removed {
			o.Closing[id] = 1
		}
	}
	for target := range c.targets {
		if o.Draining[target.tenant] == nil {
			o.Draining[target.tenant] = map[lb.TargetKey]int64{}
		}
		o.Draining[target.tenant][target.key] = 1
	}
	return o
}

// addExceptions edits s when the grace period has ended and the HTTP data plane has still not confirmed its
// changes. The proxy can then report its layer 4 progress without claiming that those changes are applied:
//
//   - The resource version of Routes stays at the last confirmed one.
//   - New and changed HTTP ports are reported as pending.
//   - Removed ports and targets appear to have an open connection.
//   - A fenced proxy reports an HTTP error, because it may still serve requests.
func (c *httpChanges) addExceptions(s *report.State) {
	switch {
	case s.Generation != c.routesGeneration:
		s.Versions[watch.Routes] = ""
	case watch.Newer(s.Versions[watch.Routes], c.routesVersion):
		s.Versions[watch.Routes] = c.routesVersion
	}

	rejected := sets.New[lb.ObjectRef]()
	for _, p := range s.Rejected {
		rejected.Insert(p.Object)
	}
	for id, port := range c.ports {
		if !port.removed && !rejected.Has(portRef(id)) {
			s.Rejected = append(s.Rejected, pendingPort(id))
		}
	}

	s.Observation = s.Observation.Add(c.observation())
	if c.confirmed == 0 {
		// Envoy may still serve anything that the previous process configured.
		s.Draining, s.Releasing = nil, nil
	}
	if s.Fence != nil && s.HTTPError == nil {
		s.HTTPError = errHTTPUnconfirmed
	}
}

// portRef returns the reference by which a Problem names a frontend: its LoadBalancer, address and port.
func portRef(id lb.FrontendID) lb.ObjectRef {
	return lb.ObjectRef{
		Kind:      lb.KindLoadBalancer,
		Namespace: string(id.Tenant),
		Name:      id.LoadBalancer,
		Address:   id.Address,
		Protocol:  id.Protocol,
		Port:      id.Port,
	}
}

func pendingPort(id lb.FrontendID) lb.Problem {
	return lb.Problem{
		Object:  portRef(id),
		Reason:  clusterv1.ReasonPending,
		Message: "a proxy's HTTP data plane has not applied the change yet; if this persists, contact the hub administrator",
	}
}

// removedHTTPTargets returns the targets that can receive HTTP requests in before, but not in next. Until the
// HTTP data plane confirms the change, the proxy must not report them as drained.
func removedHTTPTargets(before, next *lb.Config, changes lb.Changes) []tenantTarget {
	// A Route that loses a backend also loses its pool.
	tenants := sets.New[lb.TenantID]()
	for _, change := range changes.Pools {
		if change.Old != nil {
			tenants.Insert(change.Tenant)
		}
	}
	for _, change := range changes.Groups {
		tenants.Insert(change.Tenant)
	}

	var removed []tenantTarget
	for tenant := range tenants {
		for key := range httpTargets(before.Tenants[tenant]).Difference(httpTargets(next.Tenants[tenant])) {
			removed = append(removed, tenantTarget{tenant, key})
		}
	}
	return removed
}

// httpTargets returns the targets to which a tenant's Routes can send new requests. s may be nil. Comparing
// two results finds the removed targets, which the proxy must not report as drained until Envoy confirms the
// change.
func httpTargets(s *lb.Snapshot) sets.Set[lb.TargetKey] {
	if s == nil {
		return nil
	}
	groups := sets.New[lb.GroupID]()
	for _, route := range s.Routes {
		for pool := range route.Backends {
			groups.Insert(s.Pools[pool].Group)
		}
	}

	targets := sets.New[lb.TargetKey]()
	for group := range groups {
		for _, target := range s.Groups[group].Targets {
			if !target.Draining {
				targets.Insert(target.Key())
			}
		}
	}
	return targets
}

// changesRoutePool reports whether a pool that a Route uses has changed. A pool holds a backend's port,
// health check and balancing settings, so the proxy's reports wait for the HTTP data plane to apply such a
// change.
func changesRoutePool(next *lb.Config, changes lb.Changes) bool {
	return slices.ContainsFunc(changes.Pools, func(change lb.PoolChange) bool {
		if change.Old == nil || change.New == nil {
			return false // The Route that uses the pool has changed too.
		}
		return slices.ContainsFunc(next.Tenants[change.Tenant].Routes, func(route *lb.Route) bool {
			_, used := route.Backends[change.ID]
			return used
		})
	})
}
