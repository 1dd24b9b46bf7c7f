package nftables

import (
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// slotTableSet owns the target side of the model: the target groups, the slot tables that are built
// from them, and the conntrack marks that identify those tables. It knows nothing about sockets.
// Dataplane.mu guards it.
type slotTableSet struct {
	health lb.Health
	groups map[groupKey]*group
	// serving maps each target to the number of target groups in which it is present and not
	// draining.
	serving     map[tenantTarget]int
	targetAddrs *refSet[netip.Addr]

	// byKey and byCheck hold the slot tables that a pool uses. byMark and byComment also hold the
	// unused ones, whose marks open connections may still carry.
	byKey     map[slotTableKey]*slotTable
	byCheck   map[lb.Check]map[*slotTable]struct{}
	byMark    map[mark]*slotTable
	byComment map[string]*slotTable
	marks     *markAllocator

	// outdated holds the slot tables whose slots must be recomputed.
	outdated map[*slotTable]struct{}
	// dirty holds the slot tables whose desired state may differ from the kernel's.
	dirty map[*slotTable]struct{}
}

// newSlotTableSet returns an empty registry of slot tables. A slot table is the map that picks a target for a
// new connection, and has a conntrack mark that its connections carry.
func newSlotTableSet() *slotTableSet {
	return &slotTableSet{
		groups:      map[groupKey]*group{},
		serving:     map[tenantTarget]int{},
		targetAddrs: newRefSet[netip.Addr](),
		byKey:       map[slotTableKey]*slotTable{},
		byCheck:     map[lb.Check]map[*slotTable]struct{}{},
		byMark:      map[mark]*slotTable{},
		byComment:   map[string]*slotTable{},
		marks:       newMarkAllocator(),
		outdated:    map[*slotTable]struct{}{},
		dirty:       map[*slotTable]struct{}{},
	}
}

// planGroup records the new targets of a group, or none if the group was removed. It updates the set of target
// addresses, and schedules a rebuild of the group's slot tables.
func (all *slotTableSet) planGroup(c lb.GroupChange) {
	key := groupKey{c.Tenant, c.ID}
	g := all.groups[key]
	if g == nil {
		g = newGroup(key)
		all.groups[key] = g
	}
	old := g.addresses
	all.countServing(g, -1)
	g.g, g.addresses = c.New, map[netip.Addr]bool{}
	if c.New == nil {
		g.g = &lb.Group{ID: c.ID}
	}
	all.countServing(g, 1)
	for i := range g.g.Targets {
		if a := g.g.Targets[i].Address; isUsable(a) {
			g.addresses[a] = g.addresses[a] || !g.g.Targets[i].Draining
		}
	}
	for a := range g.addresses {
		if _, ok := old[a]; !ok {
			all.targetAddrs.ref(a, 1, 0)
		}
	}
	for a := range old {
		if _, ok := g.addresses[a]; !ok {
			all.targetAddrs.ref(a, -1, 0)
		}
	}
	for s := range g.slotTables {
		all.outdated[s] = struct{}{}
	}
}

func newGroup(key groupKey) *group {
	return &group{key: key, tag: key.tag(), g: &lb.Group{ID: key.id}, addresses: map[netip.Addr]bool{}, slotTables: map[*slotTable]struct{}{}}
}

// dropGroup deletes g if it has no targets and no pool refers to it.
func (all *slotTableSet) dropGroup(g *group) {
	if g != nil && len(g.g.Targets)+len(g.slotTables) == 0 {
		delete(all.groups, g.key)
	}
}

// countServing adds n to the number of groups in which each target of g serves, except for draining targets.
// A target that has only moved to another group is then not reported as draining (see servesElsewhere).
func (all *slotTableSet) countServing(g *group, n int) {
	for i := range g.g.Targets {
		m := &g.g.Targets[i]
		if m.Draining {
			continue
		}
		k := tenantTarget{g.key.tenant, m.Key()}
		all.serving[k] += n
		if all.serving[k] == 0 {
			delete(all.serving, k)
		}
	}
}

// isUsable reports whether a is a plain IPv4 or IPv6 address that can be used as a target.
func isUsable(a netip.Addr) bool { return a.IsValid() && !a.Is4In6() && a.Zone() == "" }

// invalidateByHealth schedules a rebuild of each nftables load balancing map that contains a target
// whose health changed.
func (all *slotTableSet) invalidateByHealth(changes []lb.HealthChange) {
	for _, c := range changes {
		for s := range all.byCheck[c.Probe.Check] {
			if _, ok := s.group.addresses[c.Probe.Address]; ok {
				all.outdated[s] = struct{}{}
			}
		}
	}
}

// ensure returns the slot table for key, and creates it if necessary. A slot table is the
// map that picks a target for a new connection. Each needs its own conntrack mark, so the result is
// nil if all marks are in use.
func (all *slotTableSet) ensure(key slotTableKey) *slotTable {
	if s := all.byKey[key]; s != nil {
		return s
	}

	// Keys that differ only in the details of their health checks have the same comment. They must not
	// share a table, so only an unused one is adopted.
	comment := key.comment()
	s := all.byComment[comment]
	if s == nil || len(s.pools) > 0 {
		m := all.marks.allocate(key.bits())
		if m == 0 {
			return nil
		}
		s = &slotTable{mark: m, comment: comment, pools: map[*pool]struct{}{}}
		all.byMark[m], all.byComment[comment] = s, s
	}
	s.key, s.tag = key, key.groupKey().tag()
	all.byKey[key] = s
	g := all.groups[key.groupKey()]
	if g == nil { // Treat a missing group as empty, so that clients are rejected.
		g = newGroup(key.groupKey())
		all.groups[g.key] = g
	}
	s.group = g
	g.slotTables[s] = struct{}{}
	of := all.byCheck[key.Check]
	if of == nil {
		of = map[*slotTable]struct{}{}
		all.byCheck[key.Check] = of
	}
	of[s] = struct{}{}
	all.outdated[s] = struct{}{}
	return s
}

// release records that pool o no longer uses s.
func (all *slotTableSet) release(s *slotTable, o *pool) {
	delete(s.pools, o)
	for other := range s.pools {
		s.pool = other.p
		return
	}
	// No pool uses this slot table (the map that picks a target for a new connection) any more. Its
	// conntrack mark stays allocated until the connections that carry the mark close.
	delete(all.byKey, s.key)
	delete(all.byCheck[s.key.Check], s)
	if len(all.byCheck[s.key.Check]) == 0 {
		delete(all.byCheck, s.key.Check)
	}
	if s.group != nil {
		delete(s.group.slotTables, s)
		all.dropGroup(s.group)
	}
	s.want, s.emptyScans = nil, 0
	delete(all.outdated, s)
	all.dirty[s] = struct{}{}
}

// recoverBackends fills in the target groups and ports to which a route from the kernel forwards. The kernel stores
// only marks and ports, but a drain needs the group if the route changes later.
func (all *slotTableSet) recoverBackends(r *route) {
	if r.mark == markForKubeProxy {
		return
	}
	buckets := r.buckets
	if buckets == nil {
		buckets = []bucket{{r.mark, r.port}}
	}
	for _, b := range buckets {
		found := backend{bucket: b}
		if g := all.byMark[b.mark]; g != nil {
			found.tag = g.tag
		}
		if b.port != 0 && !slices.Contains(r.backends, found) {
			r.backends = append(r.backends, found)
		}
	}
}

// recompute fills the slots of the outdated slot tables. It calls availabilityChanged for each table
// that has gained its first target or lost its last.
func (all *slotTableSet) recompute(availabilityChanged func(*slotTable)) {
	for s := range all.outdated {
		all.dirty[s] = struct{}{}
		wasEmpty := len(s.want) == 0
		s.want = s.slotsOf(all.health)
		if wasEmpty != (len(s.want) == 0) {
			availabilityChanged(s)
		}
	}
	clear(all.outdated)
}

// resetDesired clears the desired state. It keeps the cached kernel state.
func (all *slotTableSet) resetDesired() {
	for _, s := range all.byMark {
		s.want, s.group, s.pool = nil, nil, nil
		clear(s.pools)
		all.dirty[s] = struct{}{}
	}
	all.targetAddrs.resetDesired()
	clear(all.serving)
	clear(all.groups)
	clear(all.byKey)
	clear(all.byCheck)
}

// load records which slot tables (the maps that pick a target for a new connection) the kernel has, according
// to r. It adopts unknown ones, such as those of an earlier process, and claims their conntrack marks, which
// open connections may still carry.
func (all *slotTableSet) load(r *kernelState) {
	for _, s := range all.byMark {
		s.have, s.listed = nil, false
	}
	for m, g := range r.slotTables {
		s := all.byMark[m]
		if s == nil {
			s = &slotTable{mark: m, comment: g.comment, tag: commentTag(g.comment), pools: map[*pool]struct{}{}}
			all.byMark[m] = s
			all.marks.claim(m)
			if g.listed && g.comment != "" && all.byComment[g.comment] == nil {
				all.byComment[g.comment] = s
			}
		}
		s.have, s.listed = g.slots, g.listed && r.current
		all.dirty[s] = struct{}{}
	}
	all.targetAddrs.load(r.targetAddrs, true)
}

// matches reports whether r has the slot tables and target addresses of the cached kernel state.
func (all *slotTableSet) matches(r *kernelState) bool {
	listed := 0
	for m, s := range all.byMark {
		if !s.listed {
			continue
		}
		listed++
		if found := r.slotTables[m]; found == nil || !found.listed || !slices.Equal(s.have, found.slots) {
			return false
		}
	}
	return listed == len(r.slotTables) && all.targetAddrs.matches(r.targetAddrs)
}

func (all *slotTableSet) appendDiff(c *change, l *layout) {
	for s := range all.dirty {
		s.appendDiff(c, l)
	}
	for a, e := range all.targetAddrs.dirty {
		c.update(l.familyOf(a).targetAddrs, a.AsSlice(), e.have, e.refs > 0)
	}
}

// markCommitted records that the kernel now has the desired state, and returns the slots that were
// replaced. It frees the marks of the deleted slot tables.
func (all *slotTableSet) markCommitted() []replacedSlots {
	var replaced []replacedSlots
	for s := range all.dirty {
		if len(s.have) > 0 {
			replaced = append(replaced, replacedSlots{s, s.have})
		}
		s.have, s.listed = s.want, len(s.pools) > 0 || s.emptyScans < requiredEmptyScans
		if !s.listed {
			delete(all.byMark, s.mark)
			if all.byComment[s.comment] == s {
				delete(all.byComment, s.comment)
			}
			all.marks.free(s.mark)
		}
	}
	all.targetAddrs.markCommitted()

	// New maps, because iterating over a cleared one takes as long as when it was full.
	all.dirty, all.outdated = map[*slotTable]struct{}{}, map[*slotTable]struct{}{}
	return replaced
}

type replacedSlots struct {
	slotTable *slotTable
	slots     []netip.Addr
}
