package monitor

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
)

// index describes the ports and backends of one tenant. The tenant decides how long it takes
// to build, so Update does that without the lock that Assess needs. It is immutable afterwards.
type index struct {
	id lb.TenantID
	// sources holds the Snapshots from which backends and pools were built: the tenant's own, and those
	// with the LoadBalancers of its Routes.
	sources map[lb.TenantID]*lb.Snapshot
	// backends covers the addresses that can move to another proxy: those that are announced, and those in
	// external, which are behind an external load balancer.
	backends map[netip.Addr][]backend
	external map[netip.Addr]bool
	// entries lists the announced addresses through which connectors reach the proxies.
	entries []netip.Addr
	// ports holds the TCP ports, including those for HTTP.
	ports map[lb.Socket]*port
	// pools omits the pools without a serving target, which fail on every proxy alike.
	pools map[lb.PoolID]*pool
	// counts has an entry for the targets of every pool.
	counts map[checkedGroup]targetCount
}

// tenant holds the results and tests of one tenant.
type tenant struct {
	*index
	// findings is nil if it must be recomputed.
	findings map[netip.Addr]verdict.Finding

	// unproven holds the pools that count as unchecked until a test connection has finished.
	unproven     map[lb.PoolID]bool
	tests        map[lb.PoolID]*test
	runningTests int
	// suspects holds the target of each pool whose last test connection failed. The next test starts with it.
	suspects map[lb.PoolID]netip.Addr
	// standInsDue limits how often the tenant's ports cause tests of other ports.
	standInsDue map[pathKind]time.Time
}

// backend is the destination of a layer 4 port, or one destination of a Route.
type backend struct {
	pools   []lb.PoolID
	isRoute bool
	// These fields are not set for a Route.
	port       lb.Socket
	forwarding lb.Forwarding
}

// port is a TCP port of a LoadBalancer.
type port struct {
	*lb.Frontend
	tenant lb.TenantID
	// pools is empty for HTTP.
	pools  []*pool
	isHTTP bool
}

type pool struct {
	*lb.Pool
	group *lb.Group
	ref   dataplane.PoolRef
	// added is when the pool got its first target.
	added time.Time
	// example is a target that is not draining.
	example *lb.Target
	// movable is true if the pool is behind an address in index.backends.
	movable bool
	// hasPathTest is true if a path test can show whether the host's firewall drops the pool's connections.
	hasPathTest bool
	// udpPort is an announced UDP port that uses the pool and that peers may test, or nil.
	udpPort *lb.Frontend
	// userKind and userName identify a LoadBalancer or Route that uses the pool.
	userKind, userName string
	// whenUnhealthy is the Finding if no target is usable. It is formatted in advance to keep Assess fast.
	whenUnhealthy verdict.Finding
	// acceptsTCP is true if the targets listen on Port with TCP.
	acceptsTCP bool
}

// checkedGroup identifies the pools whose targets have the same health.
type checkedGroup struct {
	group *lb.Group
	check lb.Check
}

// targetCount counts the targets that get new connections, and those among them without a health check result.
type targetCount struct {
	usable, unchecked int
	// failingPod is a Pod that is ready, but fails its health check, or nil.
	failingPod *lb.Target
	// statuses holds the results that were counted.
	statuses lb.HealthStatuses
}

// user names a LoadBalancer or Route that uses the pool, for messages.
func (p *pool) user() string { return fmt.Sprintf("%s %s/%s", p.userKind, p.ref.Tenant, p.userName) }

// unhealthyFinding returns the value for p.whenUnhealthy. old is the same pool in the previous index, or nil.
// Its message is reused if possible, because one change in a tenant indexes all of its pools again.
func (p *pool) unhealthyFinding(old *pool) verdict.Finding {
	example := p.example.DisplayAddress()
	hasSameUser := old != nil && old.userKind == p.userKind && old.userName == p.userName
	if hasSameUser && old.Check == p.Check && old.example.DisplayAddress() == example {
		return old.whenUnhealthy
	}
	return fault("every target of %s fails the health check %s on this host, for example %s; "+
		"check NetworkPolicies, and the host's routes and firewall", p.user(), p.Check, example)
}

func (p *pool) checkedGroup() checkedGroup { return checkedGroup{group: p.group, check: p.Check} }

// countTargets counts the pool's targets that are neither draining nor unhealthy, and finds a ready Pod that
// fails its health check. The monitor counts a pool without a usable target as a fault of this proxy, and
// names the Pod in a warning.
func (p *pool) countTargets(statuses lb.HealthStatuses) targetCount {
	count := targetCount{statuses: statuses}
	for i := range p.group.Targets {
		target := &p.group.Targets[i]
		status := statuses[target.Address]
		isServingPod := target.IsPod && target.Ready && !target.Draining
		if isServingPod && status == lb.Unhealthy && count.failingPod == nil {
			count.failingPod = target
		}
		if target.Draining || status == lb.Unhealthy {
			continue
		}

		count.usable++
		if status == lb.Unchecked && p.isChecked() {
			count.unchecked++
		}
	}
	return count
}

// isSameMap compares by identity. The health checker returns the same map until a status in it changes.
func isSameMap[M ~map[K]V, K comparable, V any](a, b M) bool {
	return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer()
}

func (p *pool) isChecked() bool { return p.Check.Kind != lb.CheckNone && p.Check.Kind != "" }

// isNew reports whether kube-proxy may be about to open the pool's node port. A failure must not count yet,
// or a peer that tests the port a moment later would take the address.
func (p *pool) isNew() bool { return time.Since(p.added) < Interval }

// hasUncheckedPort reports whether the health check can pass while the port for the traffic is unreachable.
func (p *pool) hasUncheckedPort() bool {
	return p.isChecked() && p.acceptsTCP && p.Port != p.Check.Port && !p.NoProbes
}

func (p *pool) isTunneled() bool { return p.example.TunneledAddress.IsValid() }

// isMovable reports whether a frontend's traffic can move to another proxy if this one has a fault. That is
// so if its address is announced, or is behind an external load balancer.
func isMovable(f *lb.Frontend) bool { return f.Announce != "" || len(f.External) > 0 }

// indexTenants returns, for each tenant, the monitor's view of which ports and pools are behind each address,
// and how many usable targets they have. Faults are attributed to addresses with it. It reuses the previous
// indexes that are still accurate, because a large tenant's takes long to build.
func indexTenants(config *lb.Config, previous map[lb.TenantID]*index) map[lb.TenantID]*index {
	indexes := make(map[lb.TenantID]*index, len(config.Tenants))
	for id := range config.Tenants {
		old := previous[id]
		switch {
		case old == nil:
			indexes[id] = newIndex(id, config, nil).withCounts(config.Health, nil)
		case !old.isBuiltFrom(config):
			indexes[id] = newIndex(id, config, old.pools).withCounts(config.Health, old.counts)
		case !old.isCountedFrom(config.Health):
			indexes[id] = old.withCounts(config.Health, old.counts)
		default:
			indexes[id] = old
		}
	}
	return indexes
}

func (x *index) isCountedFrom(health lb.Health) bool {
	for key, count := range x.counts {
		if !isSameMap(count.statuses, health[key.check]) {
			return false
		}
	}
	return true
}

// withCounts returns a copy of x whose target counts match health. It reuses the previous counts of the
// groups whose health has not changed.
func (x *index) withCounts(health lb.Health, previous map[checkedGroup]targetCount) *index {
	counted := *x
	counted.counts = make(map[checkedGroup]targetCount, len(previous))
	for _, p := range x.pools {
		key := p.checkedGroup()
		if _, done := counted.counts[key]; done {
			continue
		}

		statuses := health[p.Check]
		count, found := previous[key]
		if !found || !isSameMap(count.statuses, statuses) {
			count = p.countTargets(statuses)
		}
		counted.counts[key] = count
	}
	return &counted
}

// setIndexes makes the Monitor follow a new configuration, given an index of each tenant's ports and backends.
// A tenant whose index has changed keeps its running tests, but its findings must be computed again. m.users
// maps each load balancer address to the tenants that have backends on it.
func (m *Monitor) setIndexes(indexes map[lb.TenantID]*index) {
	for id, t := range m.tenants {
		if indexes[id] == nil {
			m.removeUser(t)
			delete(m.tenants, id)
		}
	}

	for id, x := range indexes {
		t := m.tenants[id]
		switch {
		case t == nil:
			t = &tenant{
				unproven:    map[lb.PoolID]bool{},
				tests:       map[lb.PoolID]*test{},
				suspects:    map[lb.PoolID]netip.Addr{},
				standInsDue: map[pathKind]time.Time{},
			}
			m.tenants[id] = t
		case t.index == x:
			continue
		default:
			m.removeUser(t)
		}

		t.index = x
		t.findings = nil
		maps.Copy(m.ports, x.ports)
		for _, p := range x.ports {
			for _, socket := range p.External {
				m.externalPorts[socket] = p
			}
		}
		maps.DeleteFunc(t.unproven, func(id lb.PoolID, _ bool) bool { return t.pools[id] == nil })
		maps.DeleteFunc(t.suspects, func(id lb.PoolID, _ netip.Addr) bool { return t.pools[id] == nil })
		for a := range t.backends {
			m.users[a] = append(m.users[a], t)
		}
	}
}

// removeUser removes a tenant's ports and addresses from the Monitor's lookup tables.
func (m *Monitor) removeUser(t *tenant) {
	for socket, p := range t.ports {
		if m.ports[socket] == p {
			delete(m.ports, socket)
		}
		for _, external := range p.External {
			if m.externalPorts[external] == p {
				delete(m.externalPorts, external)
			}
		}
	}
	for a := range t.backends {
		m.users[a] = slices.DeleteFunc(m.users[a], func(user *tenant) bool { return user == t })
		if len(m.users[a]) == 0 {
			delete(m.users, a)
		}
	}
}

func (x *index) isBuiltFrom(config *lb.Config) bool {
	for id, snapshot := range x.sources {
		if config.Tenants[id] != snapshot {
			return false
		}
	}
	return true
}

// newIndex indexes the ports and Routes of one tenant. previous holds the pools of its last index, which keep
// the time at which they were added. The caller must add the target counts with withCounts.
func newIndex(id lb.TenantID, config *lb.Config, previous map[lb.PoolID]*pool) *index {
	own := config.Tenants[id]
	x := &index{
		id:       id,
		sources:  map[lb.TenantID]*lb.Snapshot{id: own},
		backends: map[netip.Addr][]backend{},
		external: map[netip.Addr]bool{},
		ports:    map[lb.Socket]*port{},
		pools:    map[lb.PoolID]*pool{},
	}

	for _, f := range own.Frontends {
		x.addFrontend(f)
	}
	for _, f := range own.HTTPFrontends {
		x.ports[f.ID.Socket()] = &port{Frontend: f, tenant: id, isHTTP: true}
	}
	for _, r := range own.Routes {
		parent := config.Tenants[r.Parent]
		x.sources[r.Parent] = parent
		x.addRoute(r, movableFrontends(parent, r))
	}

	now := time.Now()
	for id, p := range x.pools {
		old := previous[id]
		p.whenUnhealthy = p.unhealthyFinding(old)
		p.added = now
		if old != nil {
			p.added = old.added
		}
	}
	return x
}

// addFrontend records which pools serve a layer 4 frontend, so that the monitor can test them. A TCP port is
// also recorded for path tests. The pools' faults count against the address only if it is movable, which
// means that its traffic can move to another proxy.
func (x *index) addFrontend(f *lb.Frontend) {
	b := backend{port: f.ID.Socket(), forwarding: f.Forwarding}
	var pools []*pool
	for _, share := range f.Shares() {
		p := x.ensurePool(share.Backend.Pool, lb.KindLoadBalancer, f.ID.LoadBalancer)
		if p == nil || share.Weight == 0 {
			continue
		}

		p.movable = p.movable || isMovable(f)
		pools = append(pools, p)
		b.pools = append(b.pools, share.Backend.Pool)
		if f.ID.Protocol == lb.UDP && f.Announce != "" && !p.NoProbes {
			p.udpPort = f
		}
		if f.ID.Protocol == lb.TCP && f.Forwarding != lb.ForwardDirect { // Direct forwarding needs no node port.
			p.acceptsTCP = true
			p.hasPathTest = p.hasPathTest || f.Announce != "" && !p.NoProbes
		}
	}

	if f.ID.Protocol == lb.TCP {
		x.ports[b.port] = &port{Frontend: f, tenant: x.id, pools: pools}
	}
	if isMovable(f) {
		x.addBackends(f, b)
	}
	if f.TunnelEntry && f.Announce != "" && !slices.Contains(x.entries, f.ID.Address) {
		x.entries = append(x.entries, f.ID.Address)
	}
}

// addBackends records backends behind the address of f. The tenant counts as a user of that address even if
// the list is empty.
func (x *index) addBackends(f *lb.Frontend, backends ...backend) {
	x.backends[f.ID.Address] = append(x.backends[f.ID.Address], backends...)
	if len(f.External) > 0 {
		x.external[f.ID.Address] = true
	}
}

// addRoute indexes the pools of a Route, and records each as a backend behind the addresses of frontends.
func (x *index) addRoute(r *lb.Route, frontends []*lb.Frontend) {
	var backends []backend
	for id := range r.Backends {
		if p := x.ensurePool(id, lb.KindRoute, r.Name); p != nil {
			p.acceptsTCP = true
			p.movable = p.movable || len(frontends) > 0
			backends = append(backends, backend{pools: []lb.PoolID{id}, isRoute: true})
		}
	}
	for _, f := range frontends {
		x.addBackends(f, backends...)
	}
}

func (x *index) hasUsableTarget(p *pool) bool { return x.counts[p.checkedGroup()].usable > 0 }

// ensurePool returns the pool with the given ID, and adds it to the index if necessary. kind and name
// identify an object that uses it, for messages. It returns nil if the pool has no serving target.
func (x *index) ensurePool(id lb.PoolID, kind, name string) *pool {
	if p := x.pools[id]; p != nil {
		return p
	}

	own := x.sources[x.id]
	settings := own.Pools[id]
	if settings == nil {
		return nil
	}
	group := own.Groups[settings.Group]
	if group == nil {
		return nil
	}
	serving := slices.IndexFunc(group.Targets, func(target lb.Target) bool { return !target.Draining })
	if serving < 0 {
		return nil
	}

	p := &pool{
		Pool:     settings,
		group:    group,
		ref:      dataplane.PoolRef{Tenant: x.id, Pool: id},
		example:  &group.Targets[serving],
		userKind: kind,
		userName: name,
	}
	x.pools[id] = p
	return p
}

// movableFrontends returns one frontend for each address that serves a Route and whose traffic can move to
// another proxy. The faults of the Route's backends count against those addresses. parent is the tenant that
// has the Route's LoadBalancer, and may be nil.
func movableFrontends(parent *lb.Snapshot, r *lb.Route) []*lb.Frontend {
	if parent == nil {
		return nil
	}

	byAddress := map[netip.Addr]*lb.Frontend{}
	for _, f := range parent.HTTPFrontends {
		if f.ID.LoadBalancer == r.LoadBalancer && f.Class == r.Class && isMovable(f) {
			byAddress[f.ID.Address] = f
		}
	}
	return slices.Collect(maps.Values(byAddress))
}
