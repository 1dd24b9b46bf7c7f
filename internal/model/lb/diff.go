package lb

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
)

// Diff returns the changes from old to next. A nil Config is treated as empty. Values shared by
// pointer are skipped, so the cost is proportional to the size of the change. Diff ignores
// diagnostics such as Snapshot.Problems.
func Diff(old, next *Config) Changes {
	var c Changes
	if old == next {
		return c
	}
	if old == nil {
		old = &Config{}
	}
	if next == nil {
		next = &Config{}
	}
	c.Listeners = diffListeners(old.Listeners, next.Listeners)
	for id, n := range next.Tenants {
		if o := old.Tenants[id]; o != n {
			c.addSnapshot(id, o, n)
		}
	}
	for id, o := range old.Tenants {
		if _, ok := next.Tenants[id]; !ok {
			c.addSnapshot(id, o, nil)
		}
	}
	slices.SortStableFunc(c.Frontends, func(a, b FrontendChange) int { return a.ID.Compare(b.ID) })
	slices.SortStableFunc(c.HTTPFrontends, func(a, b FrontendChange) int { return a.ID.Compare(b.ID) })
	slices.Sort(c.Routes)
	slices.SortFunc(c.Pools, func(a, b PoolChange) int {
		return cmp.Or(strings.Compare(string(a.Tenant), string(b.Tenant)), strings.Compare(string(a.ID), string(b.ID)))
	})
	slices.SortFunc(c.Groups, func(a, b GroupChange) int {
		return cmp.Or(strings.Compare(string(a.Tenant), string(b.Tenant)), strings.Compare(string(a.ID), string(b.ID)))
	})
	slices.SortFunc(c.Limits, func(a, b LimitsChange) int { return cmp.Compare(a.Tenant, b.Tenant) })
	diffMaps(old.Permissions, next.Permissions, func(id TenantID, o, n *Permission) {
		if !o.Equal(n) {
			c.Permissions = append(c.Permissions, PermissionChange{Tenant: id, Old: o, New: n})
		}
	})
	slices.SortFunc(c.Permissions, func(a, b PermissionChange) int { return cmp.Compare(a.Tenant, b.Tenant) })
	c.Health = diffHealth(old.Health, next.Health)
	c.Disconnected = diffDisconnected(old.Disconnected, next.Disconnected)
	return c
}

// diffDisconnected returns the targets that are in only one of two sets, sorted by tenant, pool and address.
func diffDisconnected(old, next map[PoolTarget]bool) []DisconnectionChange {
	var out []DisconnectionChange
	for target := range next {
		if !old[target] {
			out = append(out, DisconnectionChange{Target: target, Added: true})
		}
	}
	for target := range old {
		if !next[target] {
			out = append(out, DisconnectionChange{Target: target})
		}
	}

	slices.SortFunc(out, func(a, b DisconnectionChange) int {
		return cmp.Or(
			cmp.Compare(a.Target.Tenant, b.Target.Tenant),
			cmp.Compare(a.Target.Pool, b.Target.Pool),
			a.Target.Address.Compare(b.Target.Address),
		)
	})
	return out
}

// addSnapshot appends the differences between two Snapshots of one tenant to c. Either can be nil.
func (c *Changes) addSnapshot(id TenantID, old, next *Snapshot) {
	if old == nil {
		old = &Snapshot{}
	}
	if next == nil {
		next = &Snapshot{}
	}
	if old.Limits != next.Limits {
		c.Limits = append(c.Limits, LimitsChange{id, old.Limits, next.Limits})
	}
	c.Frontends = appendFrontends(c.Frontends, old.Frontends, next.Frontends)
	c.HTTPFrontends = appendFrontends(c.HTTPFrontends, old.HTTPFrontends, next.HTTPFrontends)
	if !sameSlice(old.Routes, next.Routes) && !slices.Equal(old.Routes, next.Routes) {
		c.Routes = append(c.Routes, id)
	}
	diffMaps(old.Pools, next.Pools, func(pid PoolID, o, n *Pool) {
		if !o.Equal(n) {
			c.Pools = append(c.Pools, PoolChange{Tenant: id, ID: pid, Old: o, New: n})
		}
	})
	diffMaps(old.Groups, next.Groups, func(gid GroupID, o, n *Group) {
		if !o.Equal(n) {
			c.Groups = append(c.Groups, GroupChange{Tenant: id, ID: gid, Old: o, New: n, Targets: diffTargets(o, n)})
		}
	})
}

// appendFrontends appends a change for each frontend that was added, removed or modified between two
// configurations. Both lists must be sorted by ID.
func appendFrontends(to []FrontendChange, old, next []*Frontend) []FrontendChange {
	if sameSlice(old, next) {
		return to
	}
	merge(old, next,
		func(a, b *Frontend) int {
			if a == b {
				return 0
			}
			return a.ID.Compare(b.ID)
		},
		func(o, n *Frontend) {
			if !o.Equal(n) {
				to = append(to, FrontendChange{ID: cmp.Or(n, o).ID, Old: o, New: n})
			}
		})
	return to
}

// diffListeners returns the listeners that were added, removed or modified between two configurations. A
// Listener is a socket on this host, not a Gateway's listener. Both lists must be sorted by socket.
func diffListeners(old, next []*Listener) []ListenerChange {
	if sameSlice(old, next) {
		return nil
	}
	// Most listeners are usually unchanged, so first skip the common prefix and suffix with a cheap
	// pointer comparison.
	for len(old) > 0 && len(next) > 0 && old[0] == next[0] {
		old, next = old[1:], next[1:]
	}
	for len(old) > 0 && len(next) > 0 && old[len(old)-1] == next[len(next)-1] {
		old, next = old[:len(old)-1], next[:len(next)-1]
	}
	var out []ListenerChange
	merge(old, next,
		func(a, b *Listener) int { return a.Socket.Compare(b.Socket) },
		func(o, n *Listener) {
			if !o.Equal(n) {
				out = append(out, ListenerChange{Socket: cmp.Or(n, o).Socket, Old: o, New: n})
			}
		})
	return out
}

// diffTargets returns the targets that were added, removed or modified between two versions of a Group.
// Either can be nil.
func diffTargets(old, next *Group) []TargetChange {
	var o, n []Target
	if old != nil {
		o = old.Targets
	}
	if next != nil {
		n = next.Targets
	}
	var out []TargetChange
	mergeValues(o, n,
		func(a, b *Target) int { return a.Key().Compare(b.Key()) },
		func(o, n *Target) {
			if o == nil || n == nil || *o != *n {
				k := cmp.Or(n, o).Key()
				out = append(out, TargetChange{Key: k, Old: o, New: n})
			}
		})
	return out
}

// diffHealth returns the health check results that differ between two configurations, sorted by check and
// address. A missing result counts as Unchecked.
func diffHealth(old, next Health) []HealthChange {
	if sameMap(old, next) {
		return nil
	}
	var out []HealthChange
	visit := func(check Check, o, n HealthStatuses) {
		if sameMap(o, n) {
			return
		}
		for a, v := range n {
			if o[a] != v {
				out = append(out, HealthChange{Probe{check, a}, o[a], v})
			}
		}
		for a, v := range o {
			if _, ok := n[a]; !ok && v != Unchecked {
				out = append(out, HealthChange{Probe{check, a}, v, Unchecked})
			}
		}
	}
	for check, n := range next {
		visit(check, old[check], n)
	}
	for check, o := range old {
		if _, ok := next[check]; !ok {
			visit(check, o, nil)
		}
	}
	slices.SortFunc(out, func(a, b HealthChange) int { return a.Probe.Compare(b.Probe) })
	return out
}

// diffMaps calls visit for each key whose pointers differ between the maps.
func diffMaps[K comparable, V any](old, next map[K]*V, visit func(k K, o, n *V)) {
	if sameMap(old, next) {
		return
	}
	kept := 0
	for k, n := range next {
		o, ok := old[k]
		if ok {
			kept++
		}
		if o != n {
			visit(k, o, n)
		}
	}
	if kept == len(old) {
		return
	}
	for k, o := range old {
		if _, ok := next[k]; !ok {
			visit(k, o, nil)
		}
	}
}

// sameMap reports whether a and b are the same map or both empty. It does not compare contents.
func sameMap[M ~map[K]V, K comparable, V any](a, b M) bool {
	if len(a) != len(b) {
		return false
	}
	return len(a) == 0 || reflect.ValueOf(a).UnsafePointer() == reflect.ValueOf(b).UnsafePointer()
}

// merge walks two sorted slices and calls visit for each pair of matching elements. An element
// without a match is paired with nil.
func merge[T any](old, next []*T, compare func(a, b *T) int, visit func(o, n *T)) {
	for len(old) > 0 || len(next) > 0 {
		switch c := order(len(old), len(next), func() int { return compare(old[0], next[0]) }); {
		case c < 0:
			visit(old[0], nil)
			old = old[1:]
		case c > 0:
			visit(nil, next[0])
			next = next[1:]
		default:
			visit(old[0], next[0])
			old, next = old[1:], next[1:]
		}
	}
}

// mergeValues walks two sorted slices together and calls visit with pointers to each pair of
// matching elements. If an element is in only one slice, the other pointer is nil.
func mergeValues[T any](old, next []T, compare func(a, b *T) int, visit func(o, n *T)) {
	for len(old) > 0 || len(next) > 0 {
		switch c := order(len(old), len(next), func() int { return compare(&old[0], &next[0]) }); {
		case c < 0:
			visit(&old[0], nil)
			old = old[1:]
		case c > 0:
			visit(nil, &next[0])
			next = next[1:]
		default:
			visit(&old[0], &next[0])
			old, next = old[1:], next[1:]
		}
	}
}

func order(old, next int, compare func() int) int {
	switch {
	case next == 0:
		return -1
	case old == 0:
		return 1
	}
	return compare()
}
