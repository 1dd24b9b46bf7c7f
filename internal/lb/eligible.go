package lb

// Eligible returns the targets of g that may receive new connections for p, in the order of g. It
// applies these filters in turn:
//   - Draining targets are excluded.
//   - Targets with weight 0 are excluded, unless all remaining targets have weight 0.
//   - Unhealthy targets are excluded. If none would remain and p.FailOpen is set, they are all
//     returned, regardless of zone.
//   - Targets outside p.Zone are excluded if any target in that zone remains.
func Eligible(g *Group, p *Pool, h Health) []Member {
	weigh := false
	for i := range g.Members {
		if m := &g.Members[i]; !m.Draining && m.Weight > 0 {
			weigh = true
			break
		}
	}
	candidate := func(m *Member) bool { return !m.Draining && (m.Weight > 0 || !weigh) }
	up := func(m *Member) bool { return h.Of(p.Check, m.Address) != Unhealthy }
	near := func(m *Member) bool { return p.Zone != "" && m.Zone == p.Zone }
	candidates, healthy, inside := 0, 0, 0
	for i := range g.Members {
		if m := &g.Members[i]; candidate(m) {
			candidates++
			if up(m) {
				healthy++
				if near(m) {
					inside++
				}
			}
		}
	}
	n, takes := healthy, func(m *Member) bool { return candidate(m) && up(m) }
	switch {
	case healthy == 0 && p.FailOpen:
		n, takes = candidates, candidate
	case inside > 0:
		n, takes = inside, func(m *Member) bool { return candidate(m) && up(m) && near(m) }
	}
	if n == 0 {
		return nil
	}
	out := make([]Member, 0, n)
	for i := range g.Members {
		if m := &g.Members[i]; takes(m) {
			out = append(out, *m)
		}
	}
	return out
}
