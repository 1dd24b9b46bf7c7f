package announce

import (
	"slices"

	"fairlead.dev/fairlead/internal/announce/layer2"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/model/lb"
)

// dropRetired withdraws and forgets the retired VIPs whose last connection has closed.
func (c *Coordinator) dropRetired() {
	for _, v := range c.vips.closed(c.dataplane.Closing) {
		c.vips.remove(v)
		c.assignSubnet(v, nil)
	}
}

// place chooses the subnet of a VIP, opens that subnet if necessary, and announces the VIP if this proxy
// should. It runs when the VIP's frontends, the configuration or the host's links change.
func (c *Coordinator) place(v *vipState) {
	var s *subnet
	if l := c.links.linkFor(v.VIP, c.bgp.plan.interfaceName); l != nil {
		s = c.ensureSubnet(*l)
	}
	if s != v.subnet {
		c.assignSubnet(v, s)
	}

	if s == nil {
		c.duplicates.forgetUnserved(v.Address) // A static route may bring its traffic.
	} else if v.kernelWouldAnswer() {
		s.restrictARP(c.host)
	}
	c.decide(v)
}

// assignSubnet changes the local subnet on which this proxy handles a VIP. to is nil if the VIP is gone, or if no
// interface suits it. The VIP stays withdrawn until the caller decides to announce it again.
func (c *Coordinator) assignSubnet(v *vipState, to *subnet) {
	c.vips.withdraw(v)
	from := v.subnet
	v.subnet = to

	// What the proxy knew about the VIP applies only to the previous subnet.
	c.duplicates.restart(v)
	c.status.invalidate()
	c.faults.invalidate()

	// The previous subnet keeps relaying the address if another announcement mode still uses it there. So does
	// a proxy that is being decommissioned, because its peers still pass packets through it.
	if from != nil && !c.dataplane.Stopped && !c.vips.hasVIPOn(from, v.Address) {
		from.ring.Set(v.Address, false)
	}
	if to != nil {
		to.ring.Set(v.Address, true)
	}
}

func (c *Coordinator) decideAll() {
	c.vips.announceErr = nil
	c.status.invalidate()
	for _, v := range c.vips.all {
		c.decide(v)
	}
}

// decide announces or withdraws a VIP, as the current state requires.
func (c *Coordinator) decide(v *vipState) {
	want := c.protocolFor(v)
	if want == v.protocol {
		return
	}

	c.vips.withdraw(v)
	if want != nil {
		c.vips.announce(v, want)
	}
}

// protocolFor returns the Protocol with which this proxy should announce a VIP now, or nil if it should
// not. A VIP without frontends stays as it is until its connections have closed, or another host
// answers for it.
func (c *Coordinator) protocolFor(v *vipState) Protocol {
	if !c.active || c.awaitsConfirmation || c.isStoppedOn(v.subnet) {
		return nil
	}
	if v.frontends == 0 && v.probe.state == contested {
		return nil // Another host has taken the address back, and this proxy would refuse its new clients.
	}
	if v.frontends == 0 {
		return v.protocol // Keep the remaining connections reachable.
	}
	if slices.Contains(c.vips.failed, v.Address) {
		return nil
	}

	if v.Mode == lb.AnnounceLayer2 {
		if c.shouldAnswer(v) {
			return v.subnet.responder
		}
		return nil
	}
	if c.shouldAdvertise(v) {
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

// shouldAnswer reports whether this proxy is the one that answers ARP or NDP for a VIP.
func (c *Coordinator) shouldAnswer(v *vipState) bool {
	if !v.subnet.isUsable() || !v.probe.allowsAnnouncement() || c.dataplane.Withheld.Has(v.Address) {
		return false
	}
	return v.subnet.group.Owner(v.Address) == c.options.Name
}

// shouldAdvertise reports whether this proxy is among those that advertise a VIP with BGP. It leaves
// the VIP only to a fitter peer that has a session.
func (c *Coordinator) shouldAdvertise(v *vipState) bool {
	if c.bgp.speaker == nil {
		return false
	}
	if c.config.Draining && c.config.unmonitoredPeerAdvertises(v.subnet) {
		return false
	}
	if !v.subnet.isUsable() {
		// With a link down, the routes may still be usable through a router on another link.
		return true
	}
	return v.subnet.group.ShouldAdvertise(v.Address)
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

	v := c.vips.all[VIP{Address: claim.Address, Mode: lb.AnnounceLayer2}]
	if v == nil || v.subnet != s {
		return
	}

	if isUnique := c.duplicates.recordClaim(v, claim.MAC.String(), c.config.Peers); isUnique {
		c.onUnique(v)
	} else {
		c.decide(v) // A contested address is announced.
	}
}

// onUnique records that no foreign host has the address of a VIP, and announces it if that is due.
func (c *Coordinator) onUnique(v *vipState) {
	if v.probe.state == contested {
		c.vips.withdraw(v) // Announce it again, to take back the neighbors that learned the other host.
	}

	c.duplicates.markUnique(v)
	c.decide(v)
}
