package simulation

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"k8s.io/apimachinery/pkg/types"
)

// plane is a host's simulated data plane, which the invariant checks inspect. It may outlive the
// proxy process.
type plane struct {
	program *lb.Program
	refused []lb.Problem
	// conns counts open connections. They outlive the removal of their frontend or target.
	conns map[conn]int64
	// exempt holds the connections that the proxy cannot report, for example because their namespace
	// was deleted.
	untold map[conn]bool
	// served holds the LoadBalancer generations that config was built from.
	served map[types.NamespacedName]generation
	// health holds the health check results at the time when config was applied.
	verdicts lb.Health
	// opened is the connection that the last call to traffic opened, or nil.
	opened *conn
}

// conn identifies the connections from one frontend to one target.
type conn struct {
	frontend lb.FrontendID
	member   lb.MemberKey
}

type generation struct {
	uid types.UID
	n   int64
}

func emptyPlane() *plane {
	return &plane{program: &lb.Program{}, conns: map[conn]int64{}, untold: map[conn]bool{}, served: map[types.NamespacedName]generation{}}
}

// has reports whether the data plane listens on the frontend.
func (p *plane) has(f lb.FrontendID) bool {
	for _, l := range p.program.Listeners {
		if slices.Contains(l.Frontends, f) {
			return !p.refuses(f)
		}
	}
	return false
}

func (p *plane) refuses(f lb.FrontendID) bool {
	return slices.ContainsFunc(p.refused, func(r lb.Problem) bool {
		return r.Object.Namespace == string(f.Tenant) && r.Object.Name == f.LoadBalancer && r.Object.Port == f.Port
	})
}

// apply switches to next. Existing connections stay open.
func (p *plane) apply(next *lb.Program, refuse map[uint16]bool) {
	p.program, p.refused = next, nil
	for _, l := range next.Listeners {
		for _, f := range l.Frontends {
			if refuse[f.Port] {
				p.refused = append(p.refused, lb.Problem{
					Object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(f.Tenant), Name: f.LoadBalancer, Port: f.Port, Protocol: f.Protocol},
					Reason: "PortTaken", Message: "port is in use by another process", Effect: lb.Refused,
				})
			}
		}
	}
}

// idle reports whether there are no listeners and no open connections.
func (p *plane) idle() bool { return len(p.program.Listeners) == 0 && len(p.conns) == 0 }

// frontends returns the frontends that accept connections.
func (p *plane) frontends() []lb.FrontendID {
	var out []lb.FrontendID
	for _, l := range p.program.Listeners {
		for _, f := range l.Frontends {
			if !p.refuses(f) {
				out = append(out, f)
			}
		}
	}
	return out
}

// targets returns the targets that are eligible for a frontend's new connections.
func (p *plane) members(f lb.FrontendID) []lb.MemberKey {
	t := p.program.Tenants[f.Tenant]
	if t == nil {
		return nil
	}
	var out []lb.MemberKey
	for _, x := range t.Frontends {
		if pool := t.Pools[x.Pool]; x.ID == f && pool != nil && t.Groups[pool.Group] != nil {
			for _, m := range lb.Eligible(t.Groups[pool.Group], pool, p.program.Health) {
				out = append(out, m.Key())
			}
		}
	}
	return out
}

// sends reports whether a LoadBalancer sends new connections to a target. An empty loadBalancer
// matches all.
func (p *plane) sends(namespace, loadBalancer, uid string) bool {
	for _, f := range p.frontends() {
		if string(f.Tenant) == namespace && (loadBalancer == "" || f.LoadBalancer == loadBalancer) && slices.ContainsFunc(p.members(f), func(m lb.MemberKey) bool { return m.UID == uid }) {
			return true
		}
	}
	return false
}

// isDraining reports whether c's frontend or target no longer accepts new connections.
func (p *plane) leaves(c conn) bool {
	return !p.has(c.frontend) || !slices.Contains(p.members(c.frontend), c.member)
}

func (p *plane) observe() dataplane.Observation {
	o := dataplane.Observation{Draining: map[lb.TenantID]map[lb.MemberKey]int64{}, Closing: map[lb.FrontendID]int64{}}
	for c, n := range p.conns {
		if !p.has(c.frontend) {
			o.Closing[c.frontend] += n
		}
		if t := c.frontend.Tenant; !p.goesOn(c) {
			if o.Draining[t] == nil {
				o.Draining[t] = map[lb.MemberKey]int64{}
			}
			o.Draining[t][c.member] += n
		}
	}
	return o
}

// targetActive reports whether c's target is configured and not draining. If c's frontend no longer
// lists the target, any group of the tenant counts.
func (p *plane) goesOn(c conn) bool {
	if g := p.groupOf(c.frontend); g != nil && p.has(c.frontend) && slices.ContainsFunc(g.Members, func(m lb.Member) bool { return m.Key() == c.member }) {
		return slices.ContainsFunc(g.Members, func(m lb.Member) bool { return m.Key() == c.member && !m.Draining })
	}
	return p.serves(c.frontend.Tenant, c.member)
}

// groupOf returns a frontend's target group, or nil.
func (p *plane) groupOf(f lb.FrontendID) *lb.Group {
	_, g := poolOf(p.program, f)
	return g
}

// serves reports whether any group of the tenant lists the target as not draining.
func (p *plane) serves(t lb.TenantID, k lb.MemberKey) bool {
	s := p.program.Tenants[t]
	if s == nil {
		return false
	}
	for _, g := range s.Groups {
		if slices.ContainsFunc(g.Members, func(m lb.Member) bool { return m.Key() == k && !m.Draining }) {
			return true
		}
	}
	return false
}

// closing returns the open connections of removed frontends.
func (p *plane) closing() []conn {
	return slices.DeleteFunc(p.sorted(), func(c conn) bool { return p.has(c.frontend) })
}

func (p *plane) sorted() []conn {
	return slices.SortedFunc(maps.Keys(p.conns), func(a, b conn) int {
		x, y := a.frontend, b.frontend
		return cmp.Or(
			x.Address.Compare(y.Address), cmp.Compare(x.Tenant, y.Tenant), cmp.Compare(x.LoadBalancer, y.LoadBalancer), cmp.Compare(x.Port, y.Port),
			cmp.Compare(a.member.UID, b.member.UID), a.member.Address.Compare(b.member.Address),
		)
	})
}

// traffic opens or closes a random connection. It reports whether it closed one that was draining.
func (p *plane) traffic(n func(int) int) bool {
	p.opened = nil
	all := p.sorted()
	leaving := slices.DeleteFunc(slices.Clone(all), func(c conn) bool { return !p.leaves(c) })
	ending := all
	if len(leaving) > 0 && n(2) == 0 {
		ending = leaving
	}
	if len(ending) > 0 && (len(leaving) > 0 && n(4) > 0 || n(2) == 0) {
		c := ending[n(len(ending))]
		leaves := p.leaves(c)
		if p.conns[c]--; p.conns[c] <= 0 {
			delete(p.conns, c)
			delete(p.untold, c)
		}
		return leaves
	}
	if ids := p.frontends(); len(ids) > 0 {
		f := ids[n(len(ids))]
		if members := p.members(f); len(members) > 0 {
			c := conn{f, members[n(len(members))]}
			p.conns[c]++
			p.opened = &c
		}
	}
	return false
}

// hostDataplane implements dataplane.Dataplane on a host's plane.
type hostDataplane struct{ *host }

func (hostDataplane) Name() string                    { return "simulated" }
func (hostDataplane) Check(*lb.Snapshot) []lb.Problem { return nil }
func (hostDataplane) Close(context.Context) error     { return nil }
func (d hostDataplane) Changed() <-chan struct{}      { return d.planeChanged }

func (hostDataplane) Recover(context.Context, *lb.Program) (dataplane.Drift, error) {
	return dataplane.Drift{}, nil
}

func (d hostDataplane) Apply(_ context.Context, next *lb.Program, _ lb.Changes) (dataplane.Outcome, error) {
	// The reporter runs concurrently with Apply, and must not acknowledge next yet.
	if w := d.w; !w.inside && w.n(2) == 0 {
		w.inside = true
		d.step(reporterComponent, d.proxy.Reporter.Step)
		w.inside = false
	}
	d.plane.verdicts = next.Health
	if d.w.has(ChecksIgnored) {
		unchecked := *next
		unchecked.Health, next = nil, &unchecked
	}
	if d.w.has(SpeaksBeforeApply) && !d.w.calm {
		d.deferred = next
	} else {
		d.plane.apply(next, d.refuse)
	}
	return dataplane.Outcome{How: dataplane.Hot, Refused: d.plane.refused}, nil
}

func (d hostDataplane) Observe() dataplane.Observation {
	if d.w.has(OpenConnectionsForgotten) {
		return dataplane.Observation{}
	}
	return d.plane.observe()
}
