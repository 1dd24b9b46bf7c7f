package dataplanetest

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// shop is the default tenant.
const shop lb.TenantID = "shop"

// service is a compact description of a frontend with its pool and target group.
type service struct {
	tenant   lb.TenantID
	name     string
	addr     netip.AddrPort
	protocol lb.Protocol
	// port is the target port.
	port    uint16
	targets []lb.Target
	// group defaults to the service's name.
	group lb.GroupID
	// pool and front hold settings that override the defaults.
	pool  lb.Pool
	front lb.Frontend
	// backends, if set, replace port, targets and group.
	backends []backend
}

// backend is a weighted backend of a service. Backends with the same group must have the same targets.
type backend struct {
	group            lb.GroupID
	port             uint16
	weight, priority int
	targets          []lb.Target
}

// web returns a basic TCP service over IPv4 without health checks.
func web(targets ...lb.Target) service {
	return service{name: "web", addr: vip(1, 80), port: echoPort, targets: targets}
}

// dns returns a basic UDP service.
func dns(targets ...lb.Target) service {
	return service{name: "dns", addr: vip(1, 53), protocol: lb.UDP, port: echoPort, targets: targets}
}

// vip and vip6 return the nth IPv4 and IPv6 load balancer address with the given port.
func vip(n, port int) netip.AddrPort {
	return netip.MustParseAddrPort(fmt.Sprintf("10.80.0.%d:%d", n, port))
}

func vip6(n, port int) netip.AddrPort {
	return netip.MustParseAddrPort(fmt.Sprintf("[fd80::%d]:%d", n, port))
}

// m and m6 return target n with its IPv4 and IPv6 address, respectively.
func m(n int) lb.Target {
	name := fmt.Sprintf("m%d", n)
	return lb.Target{
		UID: name, Name: name, TargetGroup: "nodes", GroupUID: "nodes", Address: netip.MustParseAddr(targetAddress(n)),
		Weight: 1, Ready: true, DrainTimeout: lb.DrainUnset,
	}
}

func m6(n int) lb.Target {
	out := m(n)
	out.Address = netip.MustParseAddr(targetAddress6(n))
	return out
}

func withWeight(m lb.Target, weight int) lb.Target {
	m.Weight = weight
	return m
}

func inZone(m lb.Target, zone string) lb.Target {
	m.Zone = zone
	return m
}

func draining(m lb.Target) lb.Target {
	m.Draining = true
	return m
}

// setDefaults completes a scenario's short description of a load balancer port for buildConfig. It fills in
// the omitted settings, and derives the IDs that link the frontend, its pool and its target group.
func (s *service) setDefaults() {
	s.tenant = cmp.Or(s.tenant, shop)
	s.protocol = cmp.Or(s.protocol, lb.TCP)
	s.group = cmp.Or(s.group, lb.GroupID(s.name))
	s.pool.Hash = cmp.Or(s.pool.Hash, lb.HashFlow)
	s.pool.ID = lb.PoolID(fmt.Sprintf("%s/%s/%d", s.name, s.protocol, s.addr.Port()))
	if s.addr.Addr().Is6() {
		s.pool.ID += "/6"
	}
	s.pool.Group, s.pool.Port = s.group, s.port
	s.front.Pool = s.pool.ID
	s.front.ID = s.id()
}

func (s service) id() lb.FrontendID {
	return lb.FrontendID{
		Tenant: cmp.Or(s.tenant, shop), LoadBalancer: s.name, Address: s.addr.Addr(), Protocol: cmp.Or(s.protocol, lb.TCP), Port: s.addr.Port(),
	}
}

// buildConfig converts a scenario's services to the lb.Config that a data plane applies. It stands in for
// package translate, so that the conformance tests need no API objects.
func buildConfig(services ...service) *lb.Config {
	p := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}
	for _, s := range services {
		s.setDefaults()
		snap := p.Tenants[s.tenant]
		if snap == nil {
			snap = &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{}}
			p.Tenants[s.tenant] = snap
		}
		add := func(pool lb.Pool, targets []lb.Target) {
			snap.Pools[pool.ID] = &pool
			snap.Groups[pool.Group] = &lb.Group{ID: pool.Group, Targets: slices.SortedFunc(slices.Values(targets), func(a, b lb.Target) int { return a.Key().Compare(b.Key()) })}
		}
		snap.Frontends = append(snap.Frontends, &s.front)
		if len(s.backends) == 0 {
			add(s.pool, s.targets)
		}
		for _, b := range s.backends {
			pool := s.pool
			pool.ID, pool.Group, pool.Port = lb.PoolID(fmt.Sprintf("%s/%s/%d", pool.ID, b.group, b.port)), b.group, b.port
			add(pool, b.targets)
			s.front.Pool = ""
			s.front.Split = append(s.front.Split, lb.Share{Backend: lb.BackendID{Tenant: s.tenant, Pool: pool.ID}, Weight: b.weight, Priority: b.priority})
		}
	}
	rebuildListeners(p)
	return p
}

// rebuildListeners derives the listeners of a test configuration from its frontends, after those were added or
// removed. It sorts both, because data planes search them in that order.
func rebuildListeners(p *lb.Config) {
	p.Listeners = nil
	for _, s := range p.Tenants {
		slices.SortFunc(s.Frontends, func(a, b *lb.Frontend) int { return compareIDs(a.ID, b.ID) })
		for _, f := range s.Frontends {
			p.Listeners = append(p.Listeners, &lb.Listener{Socket: f.ID.Socket(), Frontends: []lb.FrontendID{f.ID}})
		}
	}
	slices.SortFunc(p.Listeners, func(a, b *lb.Listener) int {
		x, y := a.Socket, b.Socket
		return cmp.Or(x.Address.Compare(y.Address), strings.Compare(string(x.Protocol), string(y.Protocol)), cmp.Compare(x.Port, y.Port))
	})
}

func compareIDs(a, b lb.FrontendID) int {
	return cmp.Or(strings.Compare(a.LoadBalancer, b.LoadBalancer), a.Address.Compare(b.Address),
		strings.Compare(string(a.Protocol), string(b.Protocol)), cmp.Compare(a.Port, b.Port))
}

func (s service) isAffectedBy(p lb.Problem) bool {
	id, o := s.id(), p.Object
	return o.Kind == lb.KindLoadBalancer && o.Namespace == string(id.Tenant) && o.Name == id.LoadBalancer &&
		(o.Port == 0 || o.Port == id.Port && (o.Protocol == "" || o.Protocol == id.Protocol))
}
