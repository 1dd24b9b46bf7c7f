package lb

// Eligible returns the targets of g that may receive new connections for p, in the order of g. It
// applies these filters in turn:
//   - Draining targets are excluded.
//   - Targets with weight 0 are excluded, unless all remaining targets have weight 0.
//   - Unhealthy targets are excluded. If none would remain and p.FailOpen is set, they are all
//     returned, regardless of zone.
//   - Targets outside p.Zone are excluded if any target in that zone remains.
func Eligible(g *Group, p *Pool, h Health) []Target {
	hasWeights := false
	for i := range g.Targets {
		if m := &g.Targets[i]; !m.Draining && m.Weight > 0 {
			hasWeights = true
			break
		}
	}
	candidate := func(m *Target) bool { return !m.Draining && (m.Weight > 0 || !hasWeights) }
	up := func(m *Target) bool { return h.Status(p.Check, m.Address) != Unhealthy }
	inZone := func(m *Target) bool { return p.Zone != "" && m.Zone == p.Zone }
	candidates, healthy, healthyInZone := 0, 0, 0
	for i := range g.Targets {
		if m := &g.Targets[i]; candidate(m) {
			candidates++
			if up(m) {
				healthy++
				if inZone(m) {
					healthyInZone++
				}
			}
		}
	}
	n, eligible := healthy, func(m *Target) bool { return candidate(m) && up(m) }
	switch {
	case healthy == 0 && p.FailOpen:
		n, eligible = candidates, candidate
	case healthyInZone > 0:
		n, eligible = healthyInZone, func(m *Target) bool { return candidate(m) && up(m) && inZone(m) }
	}
	if n == 0 {
		return nil
	}
	out := make([]Target, 0, n)
	for i := range g.Targets {
		if m := &g.Targets[i]; eligible(m) {
			out = append(out, *m)
		}
	}
	return out
}
