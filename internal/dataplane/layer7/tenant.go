package layer7

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// nodesPerBackend limits the endpoints of a node port backend. An endpoint includes its port, so
	// backends cannot share a list, and a change of one node would otherwise update all of them.
	nodesPerBackend = 6
	// defaultMaxRequests applies to the backends of a tenant without a connection quota.
	defaultMaxRequests = 10_000
)

// tenantState is the part of a Config that depends on only one tenant.
type tenantState struct {
	snapshot *lb.Snapshot
	routes   map[*lb.Route]servedRoute
	backends map[lb.BackendID]*Backend
	// users has an entry for each shared backend.
	users    map[lb.BackendID][]BackendUser
	problems []lb.Problem
	// maxEndpoints is the result of endpointsPerBackend.
	maxEndpoints int
}

// servedRoute is the form in which a Route is served.
type servedRoute struct {
	// supported is the Route itself, or one that refuses its requests. In that case, unsupported says why.
	supported   *lb.Route
	unsupported *lb.Problem
	// active is supported after failover.
	active *lb.Route
	// sharing is active with shared backends.
	sharing sharingRoute
	// mirrors holds the backends that supported mirrors requests to.
	mirrors map[lb.PoolID]bool
	// extraRequests holds the positive values of Backend.ExtraRequests.
	extraRequests map[lb.PoolID]int
}

// tenant compiles the part of the Config that depends on only one tenant: its Routes in the form in which the Server
// can serve them, their backends, and their problems. Unchanged Routes and backends keep their pointers, so that the
// Server can skip them.
func (c *compiler) tenant(id lb.TenantID, in compileInput) *tenantState {
	snapshot := in.config.Tenants[id]
	previous := cmp.Or(c.tenants[id], &tenantState{})
	if previous.snapshot == snapshot && !in.healthChanged && !in.certificatesChanged {
		return previous
	}

	t := &tenantState{
		snapshot:     snapshot,
		routes:       make(map[*lb.Route]servedRoute, len(snapshot.Routes)),
		backends:     make(map[lb.BackendID]*Backend, len(previous.backends)),
		users:        make(map[lb.BackendID][]BackendUser, len(previous.users)),
		maxEndpoints: endpointsPerBackend(snapshot),
	}
	mirrors := map[lb.PoolID]bool{}
	for _, r := range snapshot.Routes {
		served, known := previous.routes[r]
		if !known {
			served.supported, served.unsupported = c.support.Restrict(id, r)
			served.mirrors = mirrorsOf(served.supported)
			served.extraRequests = extraRequestsOf(served.supported)
		}
		served.active = failOver(served.supported, served.active, snapshot, in.config.Health)
		served.sharing = shareBackends(served, snapshot)
		t.routes[r] = served
		maps.Copy(mirrors, served.mirrors)
	}

	for _, r := range snapshot.Routes {
		served := t.routes[r]
		if served.unsupported != nil {
			t.problems = append(t.problems, *served.unsupported)
		}
		isServed := served.unsupported == nil || served.unsupported.Effect == lb.Degraded
		if isServed && missesCertificate(id, r, in.certificates) {
			t.problems = append(t.problems, lb.Problem{
				Object:  lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(id), Name: r.Name},
				Reason:  "Pending",
				Message: "a proxy has not received a certificate; if this persists, contact the hub administrator",
			})
		}
		t.problems = append(t.problems, passwordProblems(id, served.supported, in.passwords)...)

		for pool := range served.supported.Backends {
			backendID := lb.BackendID{Tenant: id, Pool: pool}
			if shared, ok := served.sharing.ids[pool]; ok {
				backendID.Pool = shared
				t.users[backendID] = append(t.users[backendID], BackendUser{Route: r.Name, Pool: pool})
			}
			if t.backends[backendID] != nil {
				continue
			}
			if !in.healthChanged && !mirrors[pool] && t.canReuse(previous, r, pool, backendID) {
				t.backends[backendID] = previous.backends[backendID]
				continue
			}

			backend := c.backend(backendID, r, pool, t.maxEndpoints, in)
			backend.MaxRequests = cmp.Or(snapshot.Limits.Connections, defaultMaxRequests)
			backend.ExtraRequests = served.extraRequests[pool]
			if mirrors[pool] {
				// Mirrors multiply requests faster than a periodic count can follow, so they divide half
				// of the limit among themselves in advance.
				backend.MaxMirrored = max(backend.MaxRequests/2/len(mirrors), 1)
			}
			if old := previous.backends[backendID]; old != nil && old.equal(backend) {
				backend = old
			}
			t.backends[backendID] = backend
		}
	}
	return t
}

// canReuse reports whether a Backend of the previous Config is still correct for a pool of r, which saves selecting
// its endpoints again. The caller must check that no target's health has changed, and that no rule mirrors to the
// pool.
func (t *tenantState) canReuse(previous *tenantState, r *lb.Route, poolID lb.PoolID, id lb.BackendID) bool {
	old := previous.backends[id]
	if old == nil || old.Backend != r.Backends[poolID] || old.Verify != nil || old.MaxMirrored > 0 {
		return false
	}
	if old.ExtraRequests != t.routes[r].extraRequests[poolID] {
		return false
	}

	before, now := previous.snapshot, t.snapshot
	pool := now.Pools[poolID]
	sameTargets := before.Pools[poolID] == pool && before.Groups[pool.Group] == now.Groups[pool.Group]
	return sameTargets && previous.maxEndpoints == t.maxEndpoints && before.Limits.Connections == now.Limits.Connections
}

// mirrorsOf returns the pools to which r sends copies of requests.
func mirrorsOf(r *lb.Route) map[lb.PoolID]bool {
	pools := map[lb.PoolID]bool{}
	for _, h := range r.Hosts {
		for _, rule := range h.Rules {
			for _, mirror := range rule.Mirrors {
				pools[mirror.Backend.Pool] = true
			}
		}
	}
	return pools
}

// extraRequestsOf returns Backend.ExtraRequests for each pool of r where it is positive. A rule that enlarges
// requests, for example with long headers, needs more memory for each, so its requests count several times toward the
// tenant's limit.
func extraRequestsOf(r *lb.Route) map[lb.PoolID]int {
	rules := map[*lb.Rule]bool{} // The hostnames of a virtual host share their rules.
	for _, h := range hostsWithUnlisted(r) {
		for _, rule := range h.Rules {
			rules[rule] = true
		}
	}

	pools := map[lb.PoolID]int{}
	for rule := range rules {
		extra := budget.ExtraRequests(rule)
		if extra == 0 {
			continue
		}

		backends := rule.Destinations()
		for _, mirror := range rule.Mirrors {
			backends = append(backends, mirror.Backend)
		}
		if rule.ErrorPages != nil {
			backends = append(backends, rule.ErrorPages.Backend)
		}
		for _, backend := range backends {
			pools[backend.Pool] = max(pools[backend.Pool], extra)
		}
	}
	return pools
}

// backend builds the Backend for a pool of r. Its endpoints are the pool's eligible targets, or a subset if there are
// too many. Each proxy picks its own subset, unless the backend has session affinity.
func (c *compiler) backend(id lb.BackendID, r *lb.Route, poolID lb.PoolID, maxEndpoints int, in compileInput) *Backend {
	snapshot := in.config.Tenants[id.Tenant]
	b := &Backend{
		Backend: r.Backends[poolID],
	}
	if id.Pool == poolID {
		b.Route = r.Name
	}
	if b.Verify != nil {
		b.ClientCertificate = in.certificates[lb.CertificateID{Tenant: id.Tenant, Name: b.Verify.ClientCertificate}]
	}

	pool := snapshot.Pools[poolID]
	targets := lb.Eligible(snapshot.Groups[pool.Group], pool, in.config.Health)
	if b.NodePort {
		maxEndpoints = nodesPerBackend
	}
	subsetKey := c.proxy + "/" + string(id.Pool)
	if b.Affinity { // A client must find its target through every proxy.
		subsetKey = string(id.Pool)
	}
	targets = lb.Subset(targets, subsetKey, maxEndpoints)
	if snapshot.Groups[pool.Group].IsTunneled() {
		b.Tunneled = true
		b.Aliases = make(map[netip.Addr]netip.Addr, len(targets))
	}
	for _, target := range targets {
		b.Endpoints = append(b.Endpoints, netip.AddrPortFrom(target.Address, pool.Port))
		if target.TunneledAddress.IsValid() {
			b.Aliases[target.Address] = target.TunneledAddress
		}
	}
	slices.SortFunc(b.Endpoints, netip.AddrPort.Compare)
	b.Endpoints = slices.Compact(b.Endpoints)
	return b
}

// equal reports whether a newly compiled Backend is the same as the previous one. The compiler then keeps the
// previous pointer, which marks the Backend as unchanged.
func (b *Backend) equal(other *Backend) bool {
	return b.Backend == other.Backend &&
		b.ClientCertificate == other.ClientCertificate &&
		b.MaxRequests == other.MaxRequests &&
		b.MaxMirrored == other.MaxMirrored &&
		b.ExtraRequests == other.ExtraRequests &&
		b.Tunneled == other.Tunneled &&
		maps.Equal(b.Aliases, other.Aliases) &&
		slices.Equal(b.Endpoints, other.Endpoints)
}

// missesCertificate reports whether a host, listener or backend of r names a certificate that this proxy has
// not received. The Route is then reported as pending.
func missesCertificate(tenant lb.TenantID, r *lb.Route, certificates map[lb.CertificateID]*Certificate) bool {
	missing := func(name string) bool {
		return name != "" && certificates[lb.CertificateID{Tenant: tenant, Name: name}] == nil
	}
	if r.Unlisted != nil && missing(r.Unlisted.Certificate) {
		return true
	}
	for _, b := range r.Backends {
		if b.Verify != nil && missing(b.Verify.ClientCertificate) {
			return true
		}
	}
	return slices.ContainsFunc(r.Hosts, func(h lb.VirtualHost) bool { return missing(h.Certificate) }) ||
		slices.ContainsFunc(r.Listeners, func(l lb.RouteListener) bool { return slices.ContainsFunc(l.Certificates, missing) })
}
