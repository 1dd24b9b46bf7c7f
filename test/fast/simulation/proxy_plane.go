package simulation

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/types"
)

// plane is a host's simulated data plane, which the invariant checks inspect. It may outlive the
// proxy process.
type plane struct {
	config   *lb.Config
	rejected []lb.Problem
	// conns counts open connections. They outlive the removal of their frontend or target.
	conns map[conn]int64
	// exempt holds the connections that the proxy cannot report, for example because their namespace
	// was deleted.
	exempt map[conn]bool
	// served holds the LoadBalancer generations that config was built from.
	served map[types.NamespacedName]generation
	// health holds the health check results at the time when config was applied.
	health lb.Health
	// opened is the connection that the traffic method opened in its last call, or nil.
	opened *conn
}

// conn identifies the connections from one frontend to one target.
type conn struct {
	frontend lb.FrontendID
	target   lb.TargetKey
}

type generation struct {
	uid types.UID
	n   int64
}

func emptyPlane() *plane {
	return &plane{config: &lb.Config{}, conns: map[conn]int64{}, exempt: map[conn]bool{}, served: map[types.NamespacedName]generation{}}
}

// has reports whether the data plane listens on the frontend.
func (p *plane) has(f lb.FrontendID) bool {
	for _, l := range p.config.Listeners {
		if slices.Contains(l.Frontends, f) {
			return !p.rejects(f)
		}
	}
	return false
}

func (p *plane) rejects(f lb.FrontendID) bool {
	return slices.ContainsFunc(p.rejected, func(r lb.Problem) bool {
		return r.Object.Namespace == string(f.Tenant) && r.Object.Name == f.LoadBalancer && r.Object.Port == f.Port
	})
}

// apply replaces the configuration with next. Existing connections stay open.
func (p *plane) apply(next *lb.Config, busyPorts map[uint16]bool) {
	p.config, p.rejected = next, nil
	for _, l := range next.Listeners {
		for _, f := range l.Frontends {
			if busyPorts[f.Port] {
				p.rejected = append(p.rejected, lb.Problem{
					Object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(f.Tenant), Name: f.LoadBalancer, Port: f.Port, Protocol: f.Protocol},
					Reason: "PortTaken", Message: "port is in use by another process", Effect: lb.Rejected,
				})
			}
		}
	}
}

// idle reports whether there are no listeners and no open connections.
func (p *plane) idle() bool { return len(p.config.Listeners) == 0 && len(p.conns) == 0 }

// frontends returns the frontends that accept connections.
func (p *plane) frontends() []lb.FrontendID {
	var out []lb.FrontendID
	for _, l := range p.config.Listeners {
		for _, f := range l.Frontends {
			if !p.rejects(f) {
				out = append(out, f)
			}
		}
	}
	return out
}

// targets returns the targets that are eligible for a frontend's new connections.
func (p *plane) targets(f lb.FrontendID) []lb.TargetKey {
	t := p.config.Tenants[f.Tenant]
	if t == nil {
		return nil
	}
	var out []lb.TargetKey
	for _, x := range t.Frontends {
		if pool := t.Pools[x.Pool]; x.ID == f && pool != nil && t.Groups[pool.Group] != nil {
			for _, m := range lb.Eligible(t.Groups[pool.Group], pool, p.config.Health) {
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
		if string(f.Tenant) == namespace && (loadBalancer == "" || f.LoadBalancer == loadBalancer) && slices.ContainsFunc(p.targets(f), func(m lb.TargetKey) bool { return m.UID == uid }) {
			return true
		}
	}
	return false
}

// isDraining reports whether c's frontend or target no longer accepts new connections.
func (p *plane) isDraining(c conn) bool {
	return !p.has(c.frontend) || !slices.Contains(p.targets(c.frontend), c.target)
}

func (p *plane) observe() dataplane.Observation {
	o := dataplane.Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{}, Closing: map[lb.FrontendID]int64{}}
	for c, n := range p.conns {
		if !p.has(c.frontend) {
			o.Closing[c.frontend] += n
		}
		if t := c.frontend.Tenant; !p.targetActive(c) {
			if o.Draining[t] == nil {
				o.Draining[t] = map[lb.TargetKey]int64{}
			}
			o.Draining[t][c.target] += n
		}
	}
	return o
}

// targetActive reports whether c's target is configured and not draining. If c's frontend no longer
// lists the target's UID, it looks for the target in all of the tenant's groups.
func (p *plane) targetActive(c conn) bool {
	if g := p.groupOf(c.frontend); g != nil && p.has(c.frontend) && g.HasUID(c.target.UID) {
		return slices.ContainsFunc(g.Targets, func(m lb.Target) bool { return m.Key() == c.target && !m.Draining })
	}
	return p.serves(c.frontend.Tenant, c.target)
}

func (p *plane) groupOf(f lb.FrontendID) *lb.Group {
	_, g := poolOf(p.config, f)
	return g
}

// serves reports whether k is a non-draining target in any of the tenant's target groups.
func (p *plane) serves(t lb.TenantID, k lb.TargetKey) bool {
	s := p.config.Tenants[t]
	if s == nil {
		return false
	}
	for _, g := range s.Groups {
		if slices.ContainsFunc(g.Targets, func(m lb.Target) bool { return m.Key() == k && !m.Draining }) {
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
			cmp.Compare(a.target.UID, b.target.UID), a.target.Address.Compare(b.target.Address),
		)
	})
}

// traffic opens or closes a random connection. It reports whether it closed one that was draining.
func (p *plane) traffic(n func(int) int) bool {
	p.opened = nil
	all := p.sorted()
	leaving := slices.DeleteFunc(slices.Clone(all), func(c conn) bool { return !p.isDraining(c) })
	ending := all
	if len(leaving) > 0 && n(2) == 0 {
		ending = leaving
	}
	if len(ending) > 0 && (len(leaving) > 0 && n(4) > 0 || n(2) == 0) {
		c := ending[n(len(ending))]
		leaves := p.isDraining(c)
		p.conns[c]--
		if p.conns[c] <= 0 {
			delete(p.conns, c)
			delete(p.exempt, c)
		}
		return leaves
	}
	if ids := p.frontends(); len(ids) > 0 {
		f := ids[n(len(ids))]
		if targets := p.targets(f); len(targets) > 0 {
			c := conn{f, targets[n(len(targets))]}
			p.conns[c]++
			p.opened = &c
		}
	}
	return false
}

// hostDataplane adapts a host's simulated data plane to dataplane.Dataplane.
type hostDataplane struct{ *host }

func (d hostDataplane) Capabilities() dataplane.Capabilities {
	return dataplane.Capabilities{ForwardsInKernel: d.kernel, BindsSockets: !d.kernel}
}

func (hostDataplane) Name() string                    { return "simulated" }
func (hostDataplane) Check(*lb.Snapshot) []lb.Problem { return nil }
func (hostDataplane) Close(context.Context) error     { return nil }
func (d hostDataplane) Changed() <-chan struct{}      { return d.planeChanged }

func (hostDataplane) Recover(context.Context, *lb.Config) (dataplane.Drift, error) {
	return dataplane.Drift{}, nil
}

func (d hostDataplane) Apply(_ context.Context, next *lb.Config, _ lb.Changes) (dataplane.Outcome, error) {
	// Sometimes write the Proxy status in the middle of Apply, to check that the new configuration is
	// not reported as applied too early.
	if w := d.w; !w.interleaving && w.n(2) == 0 {
		w.interleaving = true
		d.step(reporterComponent, d.proxy.Reporter.Step)
		w.interleaving = false
	}
	d.plane.health = next.Health
	if d.w.hasBug(ChecksIgnored) {
		unchecked := *next
		unchecked.Health, next = nil, &unchecked
	}
	if d.w.hasBug(AckBeforeApply) && !d.w.faultsOff {
		d.deferred = next
	} else {
		d.plane.apply(next, d.busyPorts)
	}
	return dataplane.Outcome{Result: dataplane.Hot, Rejected: d.plane.rejected}, nil
}

func (d hostDataplane) Observe() dataplane.Observation {
	if d.w.hasBug(OpenConnectionsForgotten) {
		return dataplane.Observation{}
	}
	return d.plane.observe()
}
