package announce

import (
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/membership"
)

// route is the state of one Route.
type route struct {
	Route
	// frontends counts the frontends that use the route. Without any, the route remains only until
	// their connections close.
	frontends int
	// assigned counts the frontends that add the address to the host.
	assigned int
	// subnet is where the route is announced and relayed. It is nil if there is none.
	subnet *subnet
	// protocol is set while this proxy announces the route.
	protocol Protocol
	// probe is used only in layer 2 mode.
	probe probe
}

// countFrontends updates the routes of the changed frontends, and returns those routes.
func (c *Coordinator) countFrontends(changes []lb.FrontendChange) []*route {
	var touched []*route
	for _, change := range changes {
		if change.New != nil && change.New.Announce != lb.AnnounceLayer2 {
			c.unserved.Delete(change.ID.Address) // Routers can send its traffic at once.
		}
		if isAnnounced(change.New) {
			r := c.addFrontend(change.New)
			touched = append(touched, r)
		}
		if isAnnounced(change.Old) {
			r := c.removeFrontend(change.Old)
			touched = append(touched, r)
		}
	}
	return touched
}

func isAnnounced(f *lb.Frontend) bool { return f != nil && f.Announce != "" }

func (c *Coordinator) addFrontend(f *lb.Frontend) *route {
	r := c.ensureRoute(f)
	r.frontends++
	if f.AssignAddress {
		r.assigned++
	}
	if f.Forwarding == lb.ForwardDirect {
		c.flows.directFrontends++
	}

	if r.frontends == 1 {
		c.digest ^= r.hash()
		delete(c.retired, r)
	}
	return r
}

func (c *Coordinator) removeFrontend(f *lb.Frontend) *route {
	r := c.ensureRoute(f)
	r.frontends--
	if f.AssignAddress {
		r.assigned--
	}
	if f.Forwarding == lb.ForwardDirect {
		c.flows.directFrontends--
	}

	if r.frontends == 0 {
		c.digest ^= r.hash()
		c.retired[r] = true
	}
	return r
}

func (c *Coordinator) ensureRoute(f *lb.Frontend) *route {
	key := Route{Address: f.ID.Address, Mode: f.Announce}
	if c.routes[key] == nil {
		c.routes[key] = &route{Route: key}
	}
	return c.routes[key]
}

// hash is the route's part of the digest that proxies compare. The modes differ in length.
func (r *route) hash() uint64 { return lb.ClientHash(r.Address) + uint64(len(r.Mode)) }

// routesOf returns the routes of an address, at most one for each mode.
func (c *Coordinator) routesOf(a netip.Addr) []*route {
	var routes []*route
	for _, mode := range []lb.AnnounceMode{lb.AnnounceLayer2, lb.AnnounceBGP} {
		if r := c.routes[Route{Address: a, Mode: mode}]; r != nil {
			routes = append(routes, r)
		}
	}
	return routes
}

// failedAddresses returns the sorted addresses all of whose frontends the data plane rejected.
func (c *Coordinator) failedAddresses() []netip.Addr {
	rejectedByAddress := map[netip.Addr]int{}
	for _, p := range c.dataplane.Rejected {
		rejectedByAddress[p.Object.Address]++
	}

	var failed []netip.Addr
	for a, rejected := range rejectedByAddress {
		frontends := 0
		for _, r := range c.routesOf(a) {
			frontends += r.frontends
		}
		if frontends > 0 && rejected >= frontends {
			failed = append(failed, a)
		}
	}
	slices.SortFunc(failed, netip.Addr.Compare)
	return failed
}

// dropRetired withdraws and forgets the retired routes whose last connection has closed.
func (c *Coordinator) dropRetired() {
	if len(c.retired) == 0 {
		return
	}

	hasConnections := map[netip.Addr]bool{}
	for id := range c.dataplane.Closing {
		hasConnections[id.Address] = true
	}
	for r := range c.retired {
		if !hasConnections[r.Address] {
			delete(c.retired, r)
			delete(c.routes, r.Route)
			c.move(r, nil)
		}
	}
}

// place chooses the subnet of a route, and announces the route if that is due.
func (c *Coordinator) place(r *route) {
	var s *subnet
	if l := c.linkFor(r.Route); l != nil {
		s = c.ensureSubnet(*l)
	}
	if s != r.subnet {
		c.move(r, s)
	}

	if s == nil {
		c.unserved.Delete(r.Address) // A static route may bring its traffic.
	} else if r.kernelWouldAnswer() {
		c.restrictARP(s)
	}
	c.decide(r)
}

// kernelWouldAnswer reports whether a proxy's host answers ARP requests for the address until restrictARP.
func (r *route) kernelWouldAnswer() bool {
	return r.Mode == lb.AnnounceLayer2 && r.Address.Is4() && r.assigned > 0
}

// linkFor returns the link on which a route is announced and relayed, or nil.
func (c *Coordinator) linkFor(r Route) *link {
	if r.Mode != lb.AnnounceLayer2 {
		return firstLinkOn(c.links, familyOf(r.Address), c.bgp.interfaceName)
	}
	if l := linkContaining(c.layer2Links, r.Address); l != nil {
		return l
	}
	return c.fallbackLink(familyOf(r.Address))
}

// fallbackLink returns the link for layer 2 addresses outside of the host's subnets, or nil.
func (c *Coordinator) fallbackLink(f family) *link {
	return firstLinkOn(c.layer2Links, f, c.config.Pool.Interfaces...)
}

// move withdraws a route and assigns it to a subnet, which may be nil.
func (c *Coordinator) move(r *route, to *subnet) {
	c.withdraw(r)
	from := r.subnet
	r.subnet = to
	r.probe = probe{}
	delete(c.probing, r)
	c.statusOutdated = true
	c.assessmentsOutdated = true

	// A proxy that is being decommissioned stays in the ring, so it must keep relaying.
	if from != nil && !c.dataplane.Stopped && !c.hasRouteOn(from, r.Address) {
		from.ring.Set(r.Address, false)
	}

	if to == nil {
		return
	}
	to.ring.Set(r.Address, true)
	if r.Mode == lb.AnnounceLayer2 {
		c.probing[r] = true
	}
}

func (c *Coordinator) hasRouteOn(s *subnet, a netip.Addr) bool {
	return slices.ContainsFunc(c.routesOf(a), func(r *route) bool { return r.subnet == s })
}

func (c *Coordinator) decideAll() {
	c.announceErr = nil
	c.statusOutdated = true
	for _, r := range c.routes {
		c.decide(r)
	}
}

// decide announces or withdraws a route, as the current state requires.
func (c *Coordinator) decide(r *route) {
	want := c.protocolFor(r)
	if want == r.protocol {
		return
	}

	c.withdraw(r)
	if want != nil {
		c.announce(r, want)
	}
}

// protocolFor returns the Protocol that should announce a route now, or nil.
func (c *Coordinator) protocolFor(r *route) Protocol {
	if !c.active || c.isStoppedOn(r.subnet) {
		return nil
	}
	if r.frontends == 0 {
		return r.protocol // Keep the remaining connections reachable.
	}
	if slices.Contains(c.failed, r.Address) {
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
	if c.config.Draining && c.unmonitoredPeerAdvertises(r.subnet) {
		return false
	}
	if !r.subnet.isUsable() {
		// With a link down, the routes may still be usable through a router on another link.
		return true
	}
	return r.subnet.group.ShouldAdvertise(r.Address)
}

// unmonitoredPeerAdvertises reports whether, according to the hub, a proxy advertises routes whose
// heartbeats cannot arrive through subnet s. s may be nil.
func (c *Coordinator) unmonitoredPeerAdvertises(s *subnet) bool {
	for _, p := range c.config.Peers {
		monitored := s != nil && s.up && s.group.HasPeer(p.Name)
		if p.attractsTraffic() && !monitored {
			return true
		}
	}
	return false
}

// attractsTraffic reports whether routers send traffic to the peer.
func (p Peer) attractsTraffic() bool { return p.Advertises && !p.Fenced }

func (c *Coordinator) announce(r *route, protocol Protocol) {
	if err := protocol.Announce(r.Address); err != nil {
		c.announceErr = err
		return
	}

	r.protocol = protocol
	c.statusOutdated = true
	c.options.Metrics.announced.WithLabelValues(r.Address.String(), string(r.Mode)).Set(1)
}

func (c *Coordinator) withdraw(r *route) {
	if r.protocol == nil {
		return
	}
	if err := r.protocol.Withdraw(r.Address); err != nil {
		c.log.Warn("failed to withdraw an address", "address", r.Address.String(), "err", err)
	}

	r.protocol = nil
	c.statusOutdated = true
	c.options.Metrics.announced.DeleteLabelValues(r.Address.String(), string(r.Mode))
}
