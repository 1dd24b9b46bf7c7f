package announce

import "fairlead.dev/fairlead/api/fairlead/v1alpha1"

// defaultRoute is the state of the host's default route in one IP family. A host without one cannot
// answer clients in other networks, although its heartbeats and health checks work.
type defaultRoute int

const (
	// neverRouted is normal for a host whose clients are all on known subnets.
	neverRouted defaultRoute = iota
	routed
	routeLost
)

// checkDefaultRoute updates s.router and s.defaultRoute. A missing route counts as lost only if the host has
// had one.
func (s *subnet) checkDefaultRoute(h host) {
	s.router = h.Router(s.link)
	switch {
	case h.HasDefaultRoute(s.family()):
		s.defaultRoute = routed
	case s.defaultRoute == routed:
		s.defaultRoute = routeLost
	}
}

// defaultRouteProblem reports a default route or router that this host has lost, or that only its peers have.
func (set *subnetSet) defaultRouteProblem() Problem {
	for _, s := range set.all {
		if router := s.group.LostRouter(); router.IsValid() {
			return problemf(v1alpha1.ReasonNoDefaultRoute,
				"the router %s does not answer this host on %s, although the peers reach theirs, so the proxy leaves its "+
					"addresses to them; check the switch ports, VLANs and filters between the host and the router",
				router, s.name)
		}
		if s.defaultRoute == routeLost || s.group.LacksDefaultRoute() {
			return problemf(v1alpha1.ReasonNoDefaultRoute,
				"the host has no IPv%d default route, so it cannot answer clients in other networks; "+
					"add the route, or restart the proxy if no host of the pool needs one",
				s.family())
		}
	}
	return Problem{}
}
