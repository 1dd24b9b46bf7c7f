package health

import (
	"maps"
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
)

// snapshot holds an immutable lb.Health and the changes that are not yet in it. The changes are
// merged on the next read, so the lb.Health is copied once per batch of changes.
type snapshot struct {
	health  lb.Health
	pending map[lb.Check]map[netip.Addr]lb.HealthStatus
}

func newSnapshot() snapshot {
	return snapshot{health: lb.Health{}, pending: map[lb.Check]map[netip.Addr]lb.HealthStatus{}}
}

func (s *snapshot) set(p lb.Probe, v lb.HealthStatus) {
	m := s.pending[p.Check]
	if m == nil {
		m = map[netip.Addr]lb.HealthStatus{}
		s.pending[p.Check] = m
	}
	m[p.Address] = v
}

// get returns the current statuses. It applies the pending changes to a copy, because callers keep earlier results.
func (s *snapshot) get() lb.Health {
	if len(s.pending) == 0 {
		return s.health
	}
	health := maps.Clone(s.health)
	for check, changes := range s.pending {
		statuses := maps.Clone(health[check])
		if statuses == nil {
			statuses = lb.HealthStatuses{}
		}
		for a, v := range changes {
			if v == lb.Unchecked {
				delete(statuses, a)
			} else {
				statuses[a] = v
			}
		}
		if len(statuses) == 0 {
			delete(health, check)
		} else {
			health[check] = statuses
		}
	}
	s.health = health
	clear(s.pending)
	return health
}
