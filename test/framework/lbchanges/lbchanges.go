// Package lbchanges applies the changes that a data plane gets to a configuration.
package lbchanges

import (
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Apply returns a copy of old with the layer 4 changes applied. Tests use it to check that an lb.Diff is
// complete. Diagnostics such as Snapshot.Problems are not updated.
func Apply(c lb.Changes, old *lb.Config) *lb.Config {
	next := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}
	if old != nil {
		maps.Copy(next.Tenants, old.Tenants)
		next.Listeners = slices.Clone(old.Listeners)
		next.Health = cloneHealth(old.Health)
		next.Permissions = maps.Clone(old.Permissions)
		next.Disconnected = maps.Clone(old.Disconnected)
	}
	for _, ch := range c.Disconnected {
		if !ch.Added {
			delete(next.Disconnected, ch.Target)
			continue
		}
		if next.Disconnected == nil {
			next.Disconnected = map[lb.PoolTarget]bool{}
		}
		next.Disconnected[ch.Target] = true
	}
	for _, ch := range c.Permissions {
		if next.Permissions == nil {
			next.Permissions = map[lb.TenantID]*lb.Permission{}
		}
		set(next.Permissions, ch.Tenant, ch.New)
	}
	changed := map[lb.TenantID]*lb.Snapshot{}
	snapshot := func(id lb.TenantID) *lb.Snapshot {
		s := changed[id]
		if s == nil {
			s = &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{}}
			if o := next.Tenants[id]; o != nil {
				s.Limits, s.Frontends = o.Limits, slices.Clone(o.Frontends)
				maps.Copy(s.Pools, o.Pools)
				maps.Copy(s.Groups, o.Groups)
			}
			changed[id], next.Tenants[id] = s, s
		}
		return s
	}
	for _, ch := range c.Listeners {
		next.Listeners = put(next.Listeners, ch.New, func(l *lb.Listener) int { return l.Socket.Compare(ch.Socket) })
	}
	for _, ch := range c.Frontends {
		s := snapshot(ch.ID.Tenant)
		s.Frontends = put(s.Frontends, ch.New, func(f *lb.Frontend) int { return f.ID.Compare(ch.ID) })
	}
	for _, ch := range c.Pools {
		set(snapshot(ch.Tenant).Pools, ch.ID, ch.New)
	}
	for _, ch := range c.Groups {
		set(snapshot(ch.Tenant).Groups, ch.ID, ch.New)
	}
	for _, ch := range c.Limits {
		snapshot(ch.Tenant).Limits = ch.New
	}
	for id, s := range next.Tenants {
		if len(s.Frontends)+len(s.Pools)+len(s.Groups) == 0 && s.Limits == (lb.Limits{}) {
			delete(next.Tenants, id)
		}
	}
	for _, ch := range c.Health {
		v := next.Health[ch.Probe.Check]
		if ch.New == lb.Unchecked {
			delete(v, ch.Probe.Address)
			if len(v) == 0 {
				delete(next.Health, ch.Probe.Check)
			}
			continue
		}
		if v == nil {
			v = lb.HealthStatuses{}
			if next.Health == nil {
				next.Health = lb.Health{}
			}
			next.Health[ch.Probe.Check] = v
		}
		v[ch.Probe.Address] = ch.New
	}
	return next
}

// put inserts or replaces the element of the sorted slice s for which compare returns 0. If v is
// nil, put removes that element.
func put[T any](s []*T, v *T, compare func(*T) int) []*T {
	i, found := slices.BinarySearchFunc(s, struct{}{}, func(e *T, _ struct{}) int { return compare(e) })
	switch {
	case found && v != nil:
		s[i] = v
	case found:
		s = slices.Delete(s, i, i+1)
	case v != nil:
		s = slices.Insert(s, i, v)
	}
	return s
}

func set[K comparable, V any](m map[K]*V, k K, v *V) {
	if v == nil {
		delete(m, k)
	} else {
		m[k] = v
	}
}

// cloneHealth returns a deep copy of h, so that Apply can edit the results without changing the
// original Config.
func cloneHealth(h lb.Health) lb.Health {
	if h == nil {
		return nil
	}
	out := make(lb.Health, len(h))
	for check, v := range h {
		out[check] = maps.Clone(v)
	}
	return out
}
