package announce

import (
	"errors"
	"net"
	"net/netip"

	"fairlead.dev/fairlead/internal/announce/layer2"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/announce/relay"
	"fairlead.dev/fairlead/internal/dataplane/host/feature"
)

// subnet is a link on which this proxy announces addresses or relays packets.
type subnet struct {
	link
	group *membership.Group
	ring  ring
	// assessment describes the faults of the subnet's addresses.
	assessment *membership.Assessment
	// responder is nil if it could not be opened.
	responder responder
	// peerHosts holds the addresses that the peers report, by name.
	peerHosts map[string]relay.Hop
	// conflict describes two proxies that report the same address, or is zero.
	conflict     Problem
	defaultRoute defaultRoute
	// router is the last result of host.Router.
	router netip.Addr
	// arpRestricted is true once the kernel no longer answers for the addresses on lo.
	arpRestricted bool
	// These are the last errors from opening the responder, restricting ARP and updating the ring.
	responderErr, restrictErr, ringErr error
}

// isUsable reports whether the proxy can exchange packets on the subnet. s may be nil.
func (s *subnet) isUsable() bool { return s != nil && s.up && s.responder != nil }

// isStarting reports whether the proxy is still contacting its peers on the subnet.
func (s *subnet) isStarting() bool { return s.isUsable() && s.group.Status() == membership.Starting }

func (s *subnet) err() error {
	if errors.Is(s.ringErr, feature.ErrAbsent) { // Announcement works, and the status lists the missing feature.
		return firstError(s.responderErr, s.restrictErr)
	}
	return firstError(s.responderErr, s.restrictErr, s.ringErr)
}

func (s *subnet) close() {
	if s.responder != nil {
		s.responder.Close()
	}
	s.ring.Close()
}

func (s *subnet) restrictARP(h host) {
	if s.arpRestricted {
		return
	}
	s.restrictErr = h.RestrictARP(s.link)
	s.arpRestricted = s.restrictErr == nil
}

// configurePeers tells the subnet's membership group which proxies of the pool are on that subnet, so that it
// exchanges heartbeats with them. It also records their MAC addresses for the relay and for path tests.
func (s *subnet) configurePeers(ownName string, config *Config) {
	var peers []membership.Peer
	incomplete := false
	s.peerHosts = map[string]relay.Hop{}
	for _, p := range config.Peers {
		address, mac, found := p.addressesOn(s.prefix())
		if !found {
			if !p.Fenced {
				incomplete = true // The peer may be about to report this subnet.
			}
			continue
		}

		s.peerHosts[p.Name] = relay.Hop{Address: address, MAC: mac}
		peers = append(peers, membership.Peer{
			Name:      p.Name,
			PublicKey: p.PublicKey,
			Address:   address,
			Fenced:    p.Fenced,
		})
	}

	s.markContested(ownName, peers)
	s.group.Configure(config.heartbeatInterval(), peers, incomplete)
}

// addressesOn returns the first valid IP and hardware address that the peer reports for a subnet.
func (p Peer) addressesOn(prefix netip.Prefix) (address netip.Addr, mac string, found bool) {
	for _, reported := range p.Subnets {
		own, err := netip.ParsePrefix(reported.Address)
		if err != nil || own.Masked() != prefix {
			continue
		}
		hardware, err := net.ParseMAC(reported.MAC)
		if err == nil && len(hardware) == macLength {
			return own.Addr(), hardware.String(), true
		}
	}
	return netip.Addr{}, "", false
}

// syncRing implements membership.Options.Relay. It updates the subnet's relay table so that it passes packets
// to others, and reports whether this host now relays. With relaying disabled, a draining proxy still has a
// table, which only counts the traffic that arrives.
func (s *subnet) syncRing(others []membership.Peer, config *Config, how departure) (relaying bool) {
	if !config.needsRelayTables() || how == leavingPool {
		s.ringErr = nil
		s.ring.Close()
		return false
	}

	settings := relay.Settings{CountArrivals: config.Draining}
	if !config.relayEnabled() {
		s.ringErr = s.ring.Sync(settings)
		return false
	}

	for _, p := range others {
		settings.Hops = append(settings.Hops, s.peerHosts[p.Name])
	}
	if s.group.RingIsIncomplete() {
		settings.ResetDelay = membership.RejoinTicks * config.heartbeatInterval()
	}
	s.ringErr = s.ring.Sync(settings)
	return s.ringErr == nil
}

// ensureSubnet returns the subnet of a link, and opens it if needed.
func (c *Coordinator) ensureSubnet(l link) *subnet {
	if s := c.subnets.find(l.prefix()); s != nil {
		return s
	}

	s := &subnet{link: l, ring: c.host.NewRing(l), assessment: &membership.Assessment{}}
	c.subnets.add(s)
	c.openResponder(s)
	c.joinGroup(s)
	c.log.Info("joining a subnet", "interface", s.name, "subnet", s.prefix().String())
	return s
}

// reconfigureSubnet applies a change of the configuration or of the host's links to a subnet.
func (c *Coordinator) reconfigureSubnet(s *subnet) {
	current := c.links.current(s.link, c.bgp.plan.interfaceName)
	switch {
	case current == nil:
		if s.up { // Network managers remove the addresses of a link that loses its carrier.
			s.group.LinkLost()
		}
		c.closeSubnet(s)
	case current.up != s.up:
		s.up = current.up
		c.log.Info("interface changed its state", "interface", s.name, "up", s.up)
		if !s.up {
			s.group.LinkLost()
		}
		c.joinGroup(s)
	default:
		s.configurePeers(c.options.Name, c.config)
	}
}

func (c *Coordinator) closeSubnet(s *subnet) {
	for _, v := range c.vips.all {
		if v.subnet == s {
			c.assignSubnet(v, nil)
		}
	}
	c.subnets.close(s)
}

func (c *Coordinator) openResponder(s *subnet) {
	claimed := func(claim layer2.Claim) { c.handleClaim(s, claim) }
	s.responder, s.responderErr = c.host.OpenResponder(s.link, claimed)
}

// joinGroup gives a subnet a new membership.Group. Like a starting proxy, this one must then contact its
// peers before it announces there.
func (c *Coordinator) joinGroup(s *subnet) {
	s.checkDefaultRoute(c.host)
	s.group = membership.NewGroup(membership.Options{
		Name:             c.options.Name,
		Key:              c.key,
		Subnet:           s.prefix(),
		ForwardsInKernel: c.options.ForwardsInKernel,
		Recovery:         c.subnets.recoveryOf(s.prefix()),
		Relay:            func(others []membership.Peer) bool { return s.syncRing(others, c.config, c.departure) },
		Confirm:          c.options.Fitness.Confirm,
		TestAll:          c.options.Fitness.TestAll,
		Addresses:        func() []netip.Addr { return c.vips.addressesOn(s) },
		ServedSince:      c.vips.servedSince,
	})
	s.configurePeers(c.options.Name, c.config)
}

// pruneRings deletes the relay tables that this proxy no longer needs.
func (c *Coordinator) pruneRings() {
	// A proxy that leaves the pool needs its tables until the peers have taken it out of their rings.
	keepOwn := c.config.needsRelayTables() || c.departure == leavingPool
	if err := c.subnets.pruneRings(keepOwn, c.host.DeleteRelayTablesExcept); err != nil {
		c.log.Warn("failed to delete unused relay tables", "err", err)
	}
}
