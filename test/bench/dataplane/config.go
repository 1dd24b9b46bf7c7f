package main

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	tenant = lb.TenantID("tenant")
	nodes  = lb.GroupID("nodes")
	// portsPerAddress is the number of frontends that share an address.
	portsPerAddress = 100
)

// configSpec describes the data plane configuration to benchmark. Each frontend (a load-balanced
// address and port) forwards to a node port on the same set of nodes.
type configSpec struct {
	Frontends int
	Targets   []netip.Addr
	// Service is the address of the first frontend. TargetPort is the target port of the first and
	// last frontend. The other frontends receive no traffic, and nothing listens on their target
	// ports.
	Service    netip.Addr
	TargetPort uint16
	// PreserveSourceIP is true if targets see the client's address.
	PreserveSourceIP bool
	Forwarding       lb.Forwarding
	Limits           lb.Limits
}

func (s *configSpec) last() netip.AddrPort { return s.socket(s.Frontends - 1) }

func (s *configSpec) socket(i int) netip.AddrPort {
	a := s.Service.As4()
	a[3] += byte(i / portsPerAddress)
	return netip.AddrPortFrom(netip.AddrFrom4(a), uint16(servicePort+i%portsPerAddress))
}

// extra returns the address and port for an additional frontend, which sorts after all others.
func (s *configSpec) extra() netip.AddrPort {
	a := s.Service.As4()
	a[2], a[3] = 200, 1
	return netip.AddrPortFrom(netip.AddrFrom4(a), servicePort)
}

func (s *configSpec) config() *lb.Config {
	snap := &lb.Snapshot{Limits: s.Limits, Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{nodes: s.group()}}
	p := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{tenant: snap}}
	for i := range s.Frontends {
		port := s.TargetPort
		if i > 0 && i < s.Frontends-1 {
			port = uint16(30000 + i)
		}
		s.add(p, snap, fmt.Sprintf("lb-%05d", i), s.socket(i), port)
	}
	return p
}

func (s *configSpec) group() *lb.Group {
	g := &lb.Group{ID: nodes}
	for i, a := range s.Targets {
		uid := fmt.Sprintf("node-%02d", i)
		g.Targets = append(g.Targets, lb.Target{UID: uid, Name: uid, TargetGroup: "nodes-0", GroupUID: "nodes-0", Address: a, Weight: 1, Ready: true, DrainTimeout: lb.DrainUnset})
	}
	return g
}

// add appends a frontend. Callers must add frontends in ascending order of name and address.
func (s *configSpec) add(p *lb.Config, snap *lb.Snapshot, name string, at netip.AddrPort, targetPort uint16) {
	pool := &lb.Pool{
		ID: lb.PoolID(name), Group: nodes, Port: targetPort, Check: lb.Check{Kind: lb.CheckNone},
		Hash: lb.HashFlow, FailOpen: true, PreserveSourceIP: s.PreserveSourceIP,
	}
	f := &lb.Frontend{
		ID:   lb.FrontendID{Tenant: tenant, LoadBalancer: name, Address: at.Addr(), Protocol: lb.TCP, Port: at.Port()},
		Name: "http", Pool: pool.ID, Forwarding: s.Forwarding,
	}
	snap.Frontends = append(snap.Frontends, f)
	snap.Pools[pool.ID] = pool
	p.Listeners = append(p.Listeners, &lb.Listener{Socket: f.ID.Socket(), Frontends: []lb.FrontendID{f.ID}})
}

// withDraining returns a shallow copy of p with the draining state of one target set.
func withDraining(p *lb.Config, target netip.Addr, draining bool) *lb.Config {
	g := *p.Tenants[tenant].Groups[nodes]
	g.Targets = slices.Clone(g.Targets)
	for i := range g.Targets {
		if g.Targets[i].Address == target {
			g.Targets[i].Draining = draining
		}
	}
	snap := *p.Tenants[tenant]
	snap.Groups = map[lb.GroupID]*lb.Group{nodes: &g}
	return &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{tenant: &snap}, Listeners: p.Listeners, Health: p.Health}
}

// withFrontend returns a shallow copy of p with an additional frontend.
func (s *configSpec) withFrontend(p *lb.Config, at netip.AddrPort, targetPort uint16) *lb.Config {
	snap := *p.Tenants[tenant]
	snap.Frontends, snap.Pools = slices.Clone(snap.Frontends), maps.Clone(snap.Pools)
	next := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{tenant: &snap}, Listeners: slices.Clone(p.Listeners), Health: p.Health}
	s.add(next, &snap, "one-more", at, targetPort)
	return next
}
