package translate

import (
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// applyDataplaneCheck asks the data plane whether it supports the desired configuration, n.base,
// and stores what to serve in n.snapshot. An unsupported frontend keeps its last applied
// configuration, or is omitted if it is new.
func (n *namespace) applyDataplaneCheck(opts Options) {
	if n.snapshot == n.base {
		return // The data plane has already accepted this configuration.
	}
	var found []lb.Problem
	if n.base != nil && opts.Check != nil {
		found = opts.Check(n.base)
	}
	if len(found) == 0 {
		n.snapshot = n.base
		n.retain(nil)
		return
	}
	next := *n.base
	next.Rejected = slices.Concat(n.base.Rejected, found)
	slices.SortFunc(next.Rejected, lb.Problem.Compare)
	rejections := rejectionsByName(found)
	if len(rejections) == 0 { // Some fields are ignored, but no frontend is rejected.
		n.snapshot = reuseSnapshot(n.snapshot, &next)
		n.retain(nil)
		return
	}
	keep := map[string]*targetSelection{}
	next.Frontends, next.Pools, next.Groups = nil, map[lb.PoolID]*lb.Pool{}, map[lb.GroupID]*lb.Group{}
	for _, f := range n.base.Frontends {
		from := n.base
		if isRejected(rejections[f.ID.LoadBalancer], f.ID) {
			from = lastGood(opts.LastGood, f.ID)
			if from == nil {
				continue
			}
			at, _ := findFrontend(from, f.ID)
			f = n.withRestrictions(from.Frontends[at], f)
		}
		served := false
		for _, p := range from.PoolsOf(f) {
			p = withAllTargets(p)
			if c, family := n.selectionForPool(p); c != nil {
				served, keep[c.key], next.Pools[p.ID], next.Groups[p.Group] = true, c, p, c.groups[family]
			}
		}
		if served {
			next.Frontends = append(next.Frontends, f)
		}
	}
	for _, r := range n.base.Routes {
		for id := range r.Backends {
			p := n.base.Pools[id]
			next.Pools[id], next.Groups[p.Group] = p, n.base.Groups[p.Group]
		}
	}
	n.snapshot = reuseSnapshot(n.snapshot, &next)
	n.retain(keep)
}

// withRestrictions handles a frontend whose update the data plane has rejected, and which keeps its last good
// version, f. It returns f with the source ranges of the update, so that a client that the update excludes
// does not keep its access. It also takes over a switch to NAT, because direct forwarding is unsafe once
// kube-proxy ignores the Service.
func (n *namespace) withRestrictions(f, update *lb.Frontend) *lb.Frontend {
	next := *f
	next.Sources = update.Sources
	next.External = update.External // The old ones may belong to another frontend now.
	if update.Forwarding == lb.ForwardNAT {
		next.Forwarding = lb.ForwardNAT
	}

	if f.Equal(&next) {
		return f
	}
	if n.snapshot != nil {
		if at, ok := findFrontend(n.snapshot, f.ID); ok && n.snapshot.Frontends[at].Equal(&next) {
			return n.snapshot.Frontends[at]
		}
	}
	return &next
}

// retain keeps the targets of the given selectors up to date even if no LoadBalancer uses them
// anymore. A frontend whose update was rejected still needs the targets of its old selector.
func (n *namespace) retain(keep map[string]*targetSelection) {
	for key, c := range n.retained {
		if keep[key] == nil {
			c.retained = false
			n.dropIfUnused(c)
		}
	}
	for _, c := range keep {
		c.retained = true
	}
	n.retained = keep
}

// rejectionsByName returns the problems that cause a frontend to be rejected, keyed by LoadBalancer name. The
// problems come from the data plane, and applyDataplaneCheck keeps the last good version of those frontends.
func rejectionsByName(problems []lb.Problem) map[string][]lb.Problem {
	var out map[string][]lb.Problem
	for _, p := range problems {
		if p.Effect != lb.Rejected || p.Object.Kind != lb.KindLoadBalancer {
			continue
		}
		if out == nil {
			out = map[string][]lb.Problem{}
		}
		out[p.Object.Name] = append(out[p.Object.Name], p)
	}
	return out
}

func isRejected(rejections []lb.Problem, id lb.FrontendID) bool {
	return slices.ContainsFunc(rejections, func(p lb.Problem) bool {
		o := p.Object
		return o.Namespace == string(id.Tenant) && (o.Port == 0 || o.Port == id.Port) && (o.Protocol == "" || o.Protocol == id.Protocol) &&
			(!o.Address.IsValid() || o.Address == id.Address)
	})
}

// lastGood looks up the previous version of a frontend whose update the data plane has rejected, so that the
// proxy can keep serving it. p is the last applied configuration. It returns the Snapshot in p that contains
// the frontend and its target pool, or nil.
func lastGood(p *lb.Config, id lb.FrontendID) *lb.Snapshot {
	if p == nil {
		return nil
	}
	s := p.Tenants[id.Tenant]
	if s == nil {
		return nil
	}
	at, ok := findFrontend(s, id)
	if !ok || len(s.PoolsOf(s.Frontends[at])) == 0 {
		return nil
	}
	return s
}

func findFrontend(s *lb.Snapshot, id lb.FrontendID) (int, bool) {
	return slices.BinarySearchFunc(s.Frontends, id, func(f *lb.Frontend, id lb.FrontendID) int { return f.ID.Compare(id) })
}

// selectionForPool returns the targets that currently match the label selector encoded in p.Group, and the IP
// family of p. It returns nil if p.Group cannot be parsed. A frontend that keeps its last good version needs
// this, because its old selector must still follow changes of the targets.
func (n *namespace) selectionForPool(p *lb.Pool) (*targetSelection, family) {
	f, key, ok := parseGroupID(p.Group)
	if !ok {
		return nil, f
	}
	if c := n.selections[key]; c != nil {
		return c, f
	}
	s, err := parseSelectionKey(key)
	if err != nil || selectionKey(s) != key {
		return nil, f
	}
	return n.selectionFor(s), f
}

// reuseSnapshot returns next, unless next is empty (it returns nil) or equal to old (it returns
// old, so that the pointer stays the same).
func reuseSnapshot(old, next *lb.Snapshot) *lb.Snapshot {
	if next.Empty() {
		return nil
	}
	if old != nil && old.Limits == next.Limits && slices.Equal(old.Frontends, next.Frontends) && maps.Equal(old.Pools, next.Pools) && maps.Equal(old.Groups, next.Groups) &&
		slices.Equal(old.Problems, next.Problems) && slices.Equal(old.Rejected, next.Rejected) && slices.Equal(old.Unresolved, next.Unresolved) &&
		slices.Equal(old.Forbidden, next.Forbidden) && slices.Equal(old.HTTPFrontends, next.HTTPFrontends) && slices.Equal(old.Routes, next.Routes) {
		return old
	}
	return next
}
