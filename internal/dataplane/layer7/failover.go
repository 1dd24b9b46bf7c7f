package layer7

import (
	"reflect"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// failOver applies the priorities of a Route's backends, so that a standby backend gets requests only while the
// preferred ones have no eligible target. It returns a copy of r whose rules lack the unused shares (entries of
// Rule.Split). To keep pointers stable, it returns r itself if that has no priorities, and previous if the result is
// equal to it.
func failOver(r, previous *lb.Route, s *lb.Snapshot, health lb.Health) *lb.Route {
	if !usesPriorities(r) {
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
			active.Split = activeShares(rule.Split, available)
			out.Hosts[i].Rules = append(out.Hosts[i].Rules, &active)
		}
	}
	if reflect.DeepEqual(&out, previous) {
		return previous
	}
	return &out
}

// usesPriorities reports whether any rule of r has a standby backend, which gets requests only while the
// preferred ones have no eligible target. failOver skips all other Routes.
func usesPriorities(r *lb.Route) bool {
	for _, h := range r.Hosts {
		for _, rule := range h.Rules {
			if slices.ContainsFunc(rule.Split, func(s lb.Share) bool { return s.Priority > 0 }) {
				return true
			}
		}
	}
	return false
}

func activeShares(shares []lb.Share, available map[lb.PoolID]bool) []lb.Share {
	weighted := lb.FailOver(shares, func(i int) bool { return available[shares[i].Backend.Pool] })
	return slices.DeleteFunc(weighted, func(s lb.Share) bool { return s.Weight == 0 })
}
