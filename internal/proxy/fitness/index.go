package fitness

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"fairlead.dev/fairlead/internal/lb"
)

// tenant holds what one tenant has behind the announced addresses.
type tenant struct {
	id lb.TenantID
	// sources holds the Snapshots from which backends and pools were built: the tenant's own, and those
	// with the LoadBalancers of its Routes.
	sources  map[lb.TenantID]*lb.Snapshot
	backends map[netip.Addr][]backend
	// pools omits the pools without a serving target, which fail on every proxy alike.
	pools map[lb.PoolID]*pool
	// findings is nil if it must be recomputed.
	findings map[netip.Addr]Finding
	// counts is a cache. Thousands of pools can share a large group, and any tenant's health checks cause
	// a computation of findings, which delays the heartbeats.
	counts map[checkedGroup]targetCount

	// unproven holds the pools that count as unchecked until a test connection has finished.
	unproven     map[lb.PoolID]bool
	tests        map[lb.PoolID]*test
	runningTests int
}

// backend is the destination of a layer 4 port, or one destination of a Route.
type backend struct {
	// port is the zero value for a Route.
	port  lb.Socket
	pools []lb.PoolID
}

type pool struct {
	*lb.Pool
	group *lb.Group
	// user names a LoadBalancer or Route that uses the pool.
	user string
	// acceptsTCP is true if the targets listen on Port with TCP. They expect this version of the PROXY protocol.
	acceptsTCP    bool
	proxyProtocol int
}

// checkedGroup identifies the pools whose targets have the same health.
type checkedGroup struct {
	group lb.GroupID
	check lb.Check
}

// targetCount counts the targets that get new connections, and those among them without a health check result.
type targetCount struct {
	usable, unchecked int
	// statuses holds the results that were counted.
	statuses lb.HealthStatuses
}

func (t *tenant) countTargets(p *pool, health lb.Health) targetCount {
	key := checkedGroup{group: p.Group, check: p.Check}
	statuses := health[p.Check]
	if count, cached := t.counts[key]; cached && isSameMap(count.statuses, statuses) {
		return count
	}

	count := targetCount{statuses: statuses}
	for i := range p.group.Targets {
		target := &p.group.Targets[i]
		status := statuses[target.Address]
		if target.Draining || status == lb.Unhealthy {
			continue
		}

		count.usable++
		if status == lb.Unchecked && p.isChecked() {
			count.unchecked++
		}
	}
	t.counts[key] = count
	return count
}

// isSameMap compares by identity. The health checker returns the same map until a status in it changes.
func isSameMap[M ~map[K]V, K comparable, V any](a, b M) bool {
	return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer()
}

func (p *pool) isChecked() bool { return p.Check.Kind != lb.CheckNone && p.Check.Kind != "" }

// hasUncheckedPort reports whether the health check can pass while the port for the traffic is unreachable.
func (p *pool) hasUncheckedPort() bool {
	return p.isChecked() && p.acceptsTCP && p.Port != p.Check.Port
}

// index rebuilds the tenants whose configuration has changed.
func (m *Monitor) index() {
	if m.config == m.indexed {
		return
	}
	if !isSameMap(m.config.Health, m.indexed.Health) {
		m.invalidateAll()
	}
	m.indexed = m.config

	for id, t := range m.tenants {
		if m.config.Tenants[id] == nil {
			m.removeUser(t)
			delete(m.tenants, id)
		}
	}
	for id := range m.config.Tenants {
		t := m.tenants[id]
		if t == nil {
			t = &tenant{id: id, unproven: map[lb.PoolID]bool{}, tests: map[lb.PoolID]*test{}}
			m.tenants[id] = t
		} else if t.isBuiltFrom(m.config) {
			continue
		}

		m.removeUser(t)
		t.build(m.config)
		for a := range t.backends {
			m.users[a] = append(m.users[a], t)
		}
	}
}

func (m *Monitor) removeUser(t *tenant) {
	for a := range t.backends {
		m.users[a] = slices.DeleteFunc(m.users[a], func(user *tenant) bool { return user == t })
		if len(m.users[a]) == 0 {
			delete(m.users, a)
		}
	}
}

func (t *tenant) isBuiltFrom(config *lb.Config) bool {
	for id, snapshot := range t.sources {
		if config.Tenants[id] != snapshot {
			return false
		}
	}
	return true
}

func (t *tenant) build(config *lb.Config) {
	own := config.Tenants[t.id]
	t.sources = map[lb.TenantID]*lb.Snapshot{t.id: own}
	t.backends = map[netip.Addr][]backend{}
	t.pools = map[lb.PoolID]*pool{}
	t.counts = map[checkedGroup]targetCount{}
	t.findings = nil

	for _, f := range own.Frontends {
		if f.Announce != "" {
			t.addFrontend(f)
		}
	}
	for _, r := range own.Routes {
		parent := config.Tenants[r.Parent]
		t.sources[r.Parent] = parent
		for _, a := range announcedAddresses(parent, r) {
			t.addRoute(r, a)
		}
	}
	maps.DeleteFunc(t.unproven, func(id lb.PoolID, _ bool) bool { return t.pools[id] == nil })
}

func (t *tenant) addFrontend(f *lb.Frontend) {
	b := backend{port: f.ID.Socket()}
	for _, share := range f.Shares() {
		p := t.ensurePool(share.Backend.Pool, lb.KindLoadBalancer, f.ID.LoadBalancer)
		if p == nil || share.Weight == 0 {
			continue
		}

		b.pools = append(b.pools, share.Backend.Pool)
		if f.ID.Protocol == lb.TCP {
			p.acceptsTCP = true
			p.proxyProtocol = f.ProxyProtocol
		}
	}
	t.backends[f.ID.Address] = append(t.backends[f.ID.Address], b)
}

func (t *tenant) addRoute(r *lb.Route, a netip.Addr) {
	backends := t.backends[a]
	for id := range r.Backends {
		if p := t.ensurePool(id, lb.KindRoute, r.Name); p != nil {
			p.acceptsTCP = true
			backends = append(backends, backend{pools: []lb.PoolID{id}})
		}
	}
	t.backends[a] = backends // The tenant uses the address even if the list is empty.
}

// ensurePool returns a pool that the named object uses, or nil if it has no serving target.
func (t *tenant) ensurePool(id lb.PoolID, kind, name string) *pool {
	if p := t.pools[id]; p != nil {
		return p
	}

	own := t.sources[t.id]
	settings := own.Pools[id]
	if settings == nil {
		return nil
	}
	group := own.Groups[settings.Group]
	if group == nil || !slices.ContainsFunc(group.Targets, func(target lb.Target) bool { return !target.Draining }) {
		return nil
	}

	t.pools[id] = &pool{Pool: settings, group: group, user: fmt.Sprintf("%s %s/%s", kind, t.id, name)}
	return t.pools[id]
}

// announcedAddresses returns the addresses on which a Route is served. parent may be nil.
func announcedAddresses(parent *lb.Snapshot, r *lb.Route) []netip.Addr {
	if parent == nil {
		return nil
	}

	var addresses []netip.Addr
	for _, f := range parent.HTTPFrontends {
		if f.ID.LoadBalancer == r.LoadBalancer && f.Class == r.Class && f.Announce != "" {
			addresses = append(addresses, f.ID.Address)
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses)
}
