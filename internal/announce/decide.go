package announce

import (
	"slices"

	"fairlead.dev/fairlead/internal/announce/layer2"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/model/lb"
)

// dropRetired withdraws and forgets the retired routes whose last connection has closed.
func (c *Coordinator) dropRetired() {
	for _, r := range c.routes.closed(c.dataplane.Closing) {
		c.routes.remove(r)
		c.move(r, nil)
	}
}

// place chooses the subnet of a route, opens that subnet if necessary, and announces the route if this proxy
// should. It runs when the route's frontends, the configuration or the host's links change.
func (c *Coordinator) place(r *route) {
	var s *subnet
	if l := c.links.linkFor(r.Route, c.bgp.plan.interfaceName); l != nil {
		s = c.ensureSubnet(*l)
	}
	if s != r.subnet {
		c.move(r, s)
	}

	if s == nil {
		c.duplicates.forgetUnserved(r.Address) // A static route may bring its traffic.
	} else if r.kernelWouldAnswer() {
		s.restrictARP(c.host)
	}
	c.decide(r)
}

// move withdraws an address from its subnet, and assigns it to subnet to, where it is relayed from now on
// and, in layer 2 mode, probed for duplicates. to is nil if the address is gone, or if no interface suits it.
// move does not hand the address to another proxy.
func (c *Coordinator) move(r *route, to *subnet) {
	c.routes.withdraw(r)
	from := r.subnet
	r.subnet = to
	c.duplicates.restart(r)
	c.status.invalidate()
	c.faults.invalidate()

	// A proxy that is being decommissioned stays in the ring, so it must keep relaying.
	if from != nil && !c.dataplane.Stopped && !c.routes.hasRouteOn(from, r.Address) {
		from.ring.Set(r.Address, false)
	}

	if to != nil {
		to.ring.Set(r.Address, true)
	}
}

func (c *Coordinator) decideAll() {
	c.routes.announceErr = nil
	c.status.invalidate()
	for _, r := range c.routes.all {
		c.decide(r)
	}
}

// decide announces or withdraws a route, as the current state requires.
func (c *Coordinator) decide(r *route) {
	want := c.protocolFor(r)
	if want == r.protocol {
		return
	}

	c.routes.withdraw(r)
	if want != nil {
		c.routes.announce(r, want)
	}
}

// protocolFor returns the Protocol with which this proxy should announce a route now, or nil if it should
// not. A route without frontends stays as it is until its connections have closed, or another host
// answers for it.
func (c *Coordinator) protocolFor(r *route) Protocol {
	if !c.active || c.awaitsConfirmation || c.isStoppedOn(r.subnet) {
		return nil
	}
	if r.frontends == 0 && r.probe.state == contested {
		return nil // Another host has taken the address back, and this proxy would refuse its new clients.
	}
	if r.frontends == 0 {
		return r.protocol // Keep the remaining connections reachable.
	}
	if slices.Contains(c.routes.failed, r.Address) {
		return nil
	}

	if r.Mode == lb.AnnounceLayer2 {
		if c.shouldAnswer(r) {
			return r.subnet.responder
		}
		return nil
	}
	if c.shouldAdvertise(r) {
		return c.bgp.speaker
	}
	return nil
}

// isStoppedOn reports whether this proxy has stopped, or has learned from a peer on subnet s that it
// is fenced. s may be nil.
func (c *Coordinator) isStoppedOn(s *subnet) bool {
	if c.localStatus() == membership.Stopped {
		return true
	}
	return s != nil && s.group.Status() == membership.Stopped
}

// shouldAnswer reports whether this proxy is the one that answers ARP or NDP for a route.
func (c *Coordinator) shouldAnswer(r *route) bool {
	if !r.subnet.isUsable() || !r.probe.allowsAnnouncement() || c.dataplane.Withheld.Has(r.Address) {
		return false
	}
	return r.subnet.group.Owner(r.Address) == c.options.Name
}

// shouldAdvertise reports whether this proxy is among those that advertise a route with BGP. It leaves
// the route only to a fitter peer that has a session.
func (c *Coordinator) shouldAdvertise(r *route) bool {
	if c.bgp.speaker == nil {
		return false
	}
	if c.config.Draining && c.config.unmonitoredPeerAdvertises(r.subnet) {
		return false
	}
	if !r.subnet.isUsable() {
		// With a link down, the routes may still be usable through a router on another link.
		return true
	}
	return r.subnet.group.ShouldAdvertise(r.Address)
}

// attractsTraffic reports whether routers send traffic to the peer.
func (p Peer) attractsTraffic() bool { return p.Advertises && !p.Fenced }

// handleClaim handles an ARP or NDP packet in which another host says that it has an address. If that is the
// address of a peer or the router, the packet shows that it is up. If it is a load balancer address, the sender
// is either a peer that announces it or a foreign host.
func (c *Coordinator) handleClaim(s *subnet, claim layer2.Claim) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s.group.HostAnswered(claim.Address)
	if claim.IsAnswer {
		s.group.RouterAnswered(claim.Address)
	}

	r := c.routes.all[Route{Address: claim.Address, Mode: lb.AnnounceLayer2}]
	if r == nil || r.subnet != s {
		return
	}

	if isUnique := c.duplicates.recordClaim(r, claim.MAC.String(), c.config.Peers); isUnique {
		c.onUnique(r)
	} else {
		c.decide(r) // A contested address is announced.
	}
}

// onUnique records that no foreign host has the address of a route, and announces it if that is due.
func (c *Coordinator) onUnique(r *route) {
	if r.probe.state == contested {
		c.routes.withdraw(r) // Announce it again, to take back the neighbors that learned the other host.
	}

	c.duplicates.markUnique(r)
	c.decide(r)
}
