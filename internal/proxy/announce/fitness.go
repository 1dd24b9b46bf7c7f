package announce

import (
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/membership"
	"fairlead.dev/fairlead/internal/proxy/monitor"
)

// yieldGrace is how long a proxy must yield an address because of a fault before that is reported.
const yieldGrace = 10 * time.Second

// Fitness has the methods of monitor.Monitor that a Coordinator uses. They must not block.
type Fitness interface {
	Assess() (findings map[netip.Addr]monitor.Finding, changed bool)
	Confirm(netip.Addr) bool
	TestAll()
	HasPort(netip.AddrPort) bool
}

// assess gives each subnet the faults of its addresses.
func (c *Coordinator) assess() {
	findings, changed := c.options.Fitness.Assess()
	if !changed && !c.assessmentsOutdated {
		return
	}
	c.findings = findings
	c.assessmentsOutdated = false
	c.demoteUnusableRoutes()

	for _, s := range c.subnets {
		s.assessment = &membership.Assessment{
			Impaired: map[netip.Addr]membership.Impairment{},
			Unusable: map[netip.Addr]bool{},
			Rejected: c.failed,
		}
		for a, finding := range findings {
			if c.hasRouteOn(s, a) {
				s.assessment.Impaired[a] = finding.Impairment
				s.assessment.Unusable[a] = finding.Unusable
			}
		}
	}
}

// demoteUnusableRoutes lets the routers choose among proxies that exchange no heartbeats. Such proxies cannot
// relay connections either, so this applies only to addresses that have no working backend on this one.
func (c *Coordinator) demoteUnusableRoutes() {
	if c.bgp.speaker == nil {
		return
	}

	demoted := map[netip.Addr]bool{}
	for a, finding := range c.findings {
		r := c.routes[Route{Address: a, Mode: lb.AnnounceBGP}]
		if r != nil && finding.Unusable && c.unmonitoredPeerAdvertises(r.subnet) {
			demoted[a] = true
		}
	}
	if err := c.bgp.speaker.SetLastResort(demoted); err != nil {
		c.bgp.err = err
	}
}

// isYielded reports whether this proxy leaves a route to peers that serve it better.
func (r *route) isYielded() bool {
	if r.Mode == lb.AnnounceBGP && r.protocol != nil {
		return false // No fitter peer has a session.
	}
	return r.frontends > 0 && r.subnet.isUsable() && r.subnet.group.Yields(r.Address)
}

// trackFaults records since when this proxy has yielded each route because of a fault that its peers lack.
func (c *Coordinator) trackFaults() {
	hasOwnFault := func(r *route) bool { return r.isYielded() && r.subnet.group.HasFitterPeer(r.Address) }
	since := map[netip.Addr]time.Time{}
	for a := range c.findings {
		if !slices.ContainsFunc(c.routesOf(a), hasOwnFault) {
			continue
		}

		since[a] = c.yieldedSince[a]
		if since[a].IsZero() {
			since[a] = time.Now()
		}
	}
	c.yieldedSince = since
}

// yieldProblem describes the addresses that have no failover to this proxy.
func (c *Coordinator) yieldProblem() Problem {
	var addresses []netip.Addr
	for a, since := range c.yieldedSince {
		if time.Since(since) >= yieldGrace && c.findings[a].Faults > 0 {
			addresses = append(addresses, a)
		}
	}
	if len(addresses) == 0 {
		return Problem{}
	}

	first := slices.MinFunc(addresses, netip.Addr.Compare)
	cause := c.findings[first].Cause
	if len(addresses) == 1 {
		return problemf(v1alpha1.ReasonAddressesYielded, "the proxy leaves %s to its peers: %s", first, cause)
	}
	return problemf(v1alpha1.ReasonAddressesYielded,
		"the proxy leaves %d addresses to its peers, including %s: %s", len(addresses), first, cause)
}

// describeYields sets the fields of status that concern yielded and faulty addresses.
func (c *Coordinator) describeYields(status *Status) {
	status.Yielded = map[netip.Addr]bool{}
	for _, r := range c.routes {
		switch {
		case r.isYielded():
			status.Yielded[r.Address] = true
			status.YieldedAddresses = append(status.YieldedAddresses, r.Address.String())
		case c.findings[r.Address].Faults > 0:
			status.Yielded[r.Address] = false
		}
	}

	slices.Sort(status.YieldedAddresses)
	status.YieldedAddresses = status.YieldedAddresses[:min(len(status.YieldedAddresses), v1alpha1.MaxYieldedAddresses)]
}
