package layer7

import (
	"reflect"
	"slices"

	"fairlead.dev/fairlead/internal/lb"
)

// failOver returns r without the shares that get no requests because of their priority. It returns r
// itself if that has no priorities, and previous if the result is equal to it.
func failOver(r, previous *lb.Route, s *lb.Snapshot, health lb.Health) *lb.Route {
	hasPriority := func(rule *lb.Rule) bool {
		return slices.ContainsFunc(rule.Split, func(s lb.Share) bool { return s.Priority > 0 })
	}
	if !slices.ContainsFunc(r.Hosts, func(h lb.VirtualHost) bool { return slices.ContainsFunc(h.Rules, hasPriority) }) {
		return r
	}
	available := map[lb.PoolID]bool{}
	for id := range r.Backends {
		pool := *s.Pools[id]
		pool.FailOpen = false
		available[id] = len(lb.Eligible(s.Groups[pool.Group], &pool, health)) > 0
	}
	out := *r
	out.Hosts = slices.Clone(r.Hosts)
	for i, h := range r.Hosts {
		out.Hosts[i].Rules = nil
		for _, rule := range h.Rules {
			active := *rule
			active.Split = slices.DeleteFunc(lb.FailOver(rule.Split, func(i int) bool { return available[rule.Split[i].Backend.Pool] }), func(s lb.Share) bool { return s.Weight == 0 })
			out.Hosts[i].Rules = append(out.Hosts[i].Rules, &active)
		}
	}
	if reflect.DeepEqual(&out, previous) {
		return previous
	}
	return &out
}
