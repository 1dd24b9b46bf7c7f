package builtin

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
)

type groupKey struct {
	tenant lb.TenantID
	id     lb.GroupID
}

// group is the runtime state of an lb.Group. Its fields are guarded by Dataplane.mu. The value that
// view points to is immutable.
type group struct {
	groupKey
	view *groupView
	// targets holds the current targets and any removed targets that still have open connections.
	targets map[lb.TargetKey]*target
	tables  map[*table]struct{}
}

// groupView pairs an lb.Group with the runtime state of its targets, in the same order.
type groupView struct {
	*lb.Group
	targets []*target
}

func (v *groupView) hasAny(addresses map[netip.Addr]struct{}) bool {
	for i := range v.Targets {
		if _, ok := addresses[v.Targets[i].Address]; ok {
			return true
		}
	}
	return false
}

// group returns the runtime state of a target group, and creates an empty one if necessary. A pool that refers
// to a missing group therefore just has no targets. The caller must hold d.mu.
func (d *Dataplane) group(k groupKey) *group {
	g := d.groups[k]
	if g == nil {
		g = &group{
			groupKey: k,
			view:     &groupView{Group: &lb.Group{ID: k.id}},
			targets:  map[lb.TargetKey]*target{},
			tables:   map[*table]struct{}{},
		}
		d.groups[k] = g
	}
	return g
}

// setGroup sets the targets of g, or removes them all if next is nil. It returns a function that
// starts the drain of removed and draining targets. Rebuild the lookup tables before calling that
// function, so that new connections already go to other targets.
func (d *Dataplane) setGroup(g *group, next *lb.Group) (startDrain func()) {
	if next == nil {
		next = &lb.Group{ID: g.id}
	}
	view := &groupView{Group: next, targets: make([]*target, len(next.Targets))}
	for i := range next.Targets {
		n := &next.Targets[i]
		m := g.targets[n.Key()]
		if m == nil {
			m = d.newTarget(g, n)
		}
		if !n.Draining {
			m.serve()
		}
		view.targets[i] = m
	}
	old := g.view
	g.view = view
	return func() {
		for i := range next.Targets {
			if n := &next.Targets[i]; n.Draining {
				view.targets[i].removed.Store(false)
				view.targets[i].drain(n.DrainTimeout)
			}
		}
		d.sweep(g, old)
	}
}

// sweep handles the targets that are no longer in group g. It starts to drain those that were still in old, the
// previous list, and ends their UDP flows at once. A removed target stays in g.targets, so that its connections
// are counted, until a sweep finds it without any.
func (d *Dataplane) sweep(g *group, old *groupView) {
	oldSpecs := make(map[*target]*lb.Target, len(old.targets))
	for i, m := range old.targets {
		oldSpecs[m] = &old.Targets[i]
	}
	stay := make(map[*target]struct{}, len(g.view.targets))
	for _, m := range g.view.targets {
		stay[m] = struct{}{}
	}
	for k, m := range g.targets {
		if _, ok := stay[m]; ok {
			continue
		}
		m.removed.Store(!g.view.HasUID(k.UID))
		if previous := oldSpecs[m]; previous != nil {
			m.drain(previous.DrainTimeout)
			m.sessions.abortIf(&m.mu, isFlow)
		}
		if m.open.Load() == 0 {
			delete(g.targets, k)
			d.releaseSharedTarget(m.shared)
		}
	}
}

// newTarget adds a target to group g. Groups that contain the same target share its metrics through a sharedTarget.
func (d *Dataplane) newTarget(g *group, n *lb.Target) *target {
	k := targetKey{g.tenant, n.Key()}
	t := d.targets[k]
	if t == nil {
		t = &sharedTarget{targetKey: k, metrics: d.metrics.target(g.tenant, n.Name)}
		d.targets[k] = t
	}
	t.refs++
	t.serving.Add(1)
	m := &target{shared: t, tracker: d.tracker}
	g.targets[n.Key()] = m
	return m
}

func (d *Dataplane) releaseSharedTarget(t *sharedTarget) {
	t.refs--
	if t.refs == 0 {
		delete(d.targets, t.targetKey)
		t.metrics.release()
	}
}
