package translate

import (
	"maps"
	"slices"
	"sort"

	"fairlead.dev/fairlead/internal/model/lb"
)

// delta holds the changes to a namespace since its last Snapshot.
type delta struct {
	// frontends and httpFrontends are sorted by LoadBalancer name.
	frontends, httpFrontends []frontendDelta
	routes                   bool
	pools                    []poolDelta
	// groups holds the target selectors that now match different targets or are used by different
	// LoadBalancers.
	groups   []*targetSelection
	problems bool
}

type frontendDelta struct {
	loadBalancer string
	next         []*lb.Frontend
}

type poolDelta struct{ old, next []*lb.Pool }

// updateSelections records that the named LoadBalancer or Route now uses the target selections in next instead of
// those in old. It drops the selections that nothing uses any more.
func (d *delta) updateSelections(n *namespace, name string, old, next usedSelections) {
	for _, used := range next {
		if i := old.index(used.selection); i >= 0 && old[i].families == used.families {
			continue
		}
		used.selection.users[name] = true
		d.groups = append(d.groups, used.selection)
	}

	next.countFamilies(1)
	old.countFamilies(-1)

	for _, used := range old {
		if next.index(used.selection) >= 0 {
			continue
		}
		delete(used.selection.users, name)
		d.groups = append(d.groups, used.selection)
		n.dropIfUnused(used.selection)
	}
}

// countFamilies adds change to each selection's number of users in the IP families in which u uses it.
func (u usedSelections) countFamilies(change int) {
	for _, used := range u {
		for f := range families {
			if used.families[f] {
				used.selection.served[f] += change
			}
		}
	}
}

// rebuild applies d to n.base, the tenant's desired Snapshot, after its changed objects have been translated.
// It copies only the parts that change, and keeps the pointer if none does, so that comparing two
// configurations stays cheap.
func (n *namespace) rebuild(d delta) {
	old := n.base
	if old == nil {
		old = &lb.Snapshot{}
	}
	next := *old
	if len(d.frontends) > 0 {
		next.Frontends = spliceFrontends(old.Frontends, d.frontends)
	}
	if len(d.httpFrontends) > 0 {
		next.HTTPFrontends = spliceFrontends(old.HTTPFrontends, d.httpFrontends)
	}
	if d.routes {
		next.Routes = n.routeModels()
	}
	if len(d.pools) > 0 {
		next.Pools = maps.Clone(old.Pools)
		if next.Pools == nil {
			next.Pools = map[lb.PoolID]*lb.Pool{}
		}
		for _, p := range d.pools {
			for _, x := range p.old {
				delete(next.Pools, x.ID)
			}
			for _, x := range p.next {
				next.Pools[x.ID] = x
			}
		}
	}
	next.Limits = limitsOf(n.tenant)
	changed := len(d.frontends)+len(d.httpFrontends)+len(d.pools) > 0 || d.routes || next.Limits != old.Limits
	if g := patchGroups(old.Groups, d.groups); g != nil {
		next.Groups, changed = g, true
	}
	if d.problems || n.problemsChanged {
		n.problemsChanged = false
		problems, rejected := n.problems()
		if !slices.Equal(problems, old.Problems) || !slices.Equal(rejected, old.Rejected) {
			next.Problems, next.Rejected, changed = problems, rejected, true
		}
	}
	if len(n.dnsGroups)+len(old.Unresolved) > 0 {
		if absent := n.unresolvedTargets(); !slices.Equal(absent, old.Unresolved) {
			next.Unresolved, changed = absent, true
		}
	}
	switch {
	case next.Empty():
		n.base = nil
	case changed:
		n.base = &next
	}
}

// spliceFrontends returns a copy of old in which each LoadBalancer in ds has its new frontends.
func spliceFrontends(old []*lb.Frontend, ds []frontendDelta) []*lb.Frontend {
	more := 0
	for _, d := range ds {
		more += len(d.next)
	}
	out := make([]*lb.Frontend, 0, len(old)+more)
	for _, d := range ds {
		from := sort.Search(len(old), func(i int) bool { return old[i].ID.LoadBalancer >= d.loadBalancer })
		out = append(append(out, old[:from]...), d.next...)
		old = old[from:]
		for len(old) > 0 && old[0].ID.LoadBalancer == d.loadBalancer {
			old = old[1:]
		}
	}
	return append(out, old...)
}

// patchGroups returns a copy of old in which the target groups of the changed selectors are up to
// date. It drops groups that no LoadBalancer uses, and returns nil if nothing changed.
func patchGroups(old map[lb.GroupID]*lb.Group, changed []*targetSelection) map[lb.GroupID]*lb.Group {
	var out map[lb.GroupID]*lb.Group
	for _, c := range changed {
		for f, g := range c.groups {
			id, now := g.ID, g
			if c.served[f] == 0 {
				now = nil
			}
			if old[id] == now && out == nil {
				continue
			}
			if out == nil {
				out = maps.Clone(old)
				if out == nil {
					out = map[lb.GroupID]*lb.Group{}
				}
			}
			if now == nil {
				delete(out, id)
			} else {
				out[id] = now
			}
		}
	}
	return out
}

// problems returns two sorted lists for the namespace: validation problems, and problems that are
// specific to this proxy.
func (n *namespace) problems() (problems, rejected []lb.Problem) {
	for _, l := range n.loadBalancers {
		problems = append(problems, l.problems...)
		rejected = append(rejected, l.rejected...)
	}
	for _, r := range n.routes {
		rejected = append(rejected, r.rejected...)
	}
	for _, g := range n.targetGroups {
		problems = append(problems, g.problems...)
	}
	slices.SortFunc(problems, lb.Problem.Compare)
	slices.SortFunc(rejected, lb.Problem.Compare)
	return problems, rejected
}
