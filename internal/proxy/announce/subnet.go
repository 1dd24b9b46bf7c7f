package announce

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/membership"
	"fairlead.dev/fairlead/internal/proxy/announce/relay"
	"k8s.io/utils/ptr"
)

const (
	// probeCount is the number of unanswered probes that show that no other host has an address.
	probeCount = 2
	// probesPerTick limits the broadcasts after a restart with many addresses.
	probesPerTick = 1000
	// In each recheckInterval, a proxy probes up to recheckCount of the addresses that it announces.
	recheckInterval = 5 * time.Second
	recheckCount    = 50
)

// subnet is a link on which this proxy announces addresses or relays packets.
type subnet struct {
	link
	group *membership.Group
	ring  ring
	// responder is nil if it could not be opened.
	responder responder
	// macs holds the hardware addresses of the peers, by IP address.
	macs map[netip.Addr]string
	// restricted is true once the kernel no longer answers for the addresses on lo.
	restricted bool
	// These are the last errors from opening the responder, restricting ARP and updating the ring.
	responderErr, restrictErr, ringErr error
}

// subnetOn returns the subnet of a link, and opens it if needed. It returns nil if l is nil.
func (c *Coordinator) subnetOn(l *link) *subnet {
	if l == nil {
		return nil
	}
	if i := slices.IndexFunc(c.subnets, func(s *subnet) bool { return s.address.Masked() == l.address.Masked() }); i >= 0 {
		return c.subnets[i]
	}
	s := &subnet{link: *l, ring: c.host.NewRing(*l)}
	c.subnets = append(c.subnets, s)
	c.openResponder(s)
	c.join(s)
	c.log.Info("announcing on a subnet", "interface", s.name, "subnet", s.address.Masked().String())
	return s
}

func (c *Coordinator) openResponder(s *subnet) {
	s.responder, s.responderErr = c.host.OpenResponder(s.link, func(a netip.Addr, mac net.HardwareAddr) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.claimed(s, a, mac.String())
	})
}

// join starts the subnet's membership afresh.
func (c *Coordinator) join(s *subnet) {
	s.group = membership.NewGroup(membership.Options{Name: c.o.Name, Key: c.key, Subnet: s.address.Masked(), Relay: func(others []membership.Peer) bool {
		if s.ringErr = nil; !c.relays() {
			s.ring.Close()
			return false
		}
		var hops []relay.Hop
		for _, p := range others {
			hops = append(hops, relay.Hop{Address: p.Address, MAC: s.macs[p.Address]})
		}
		s.ringErr = s.ring.Sync(hops)
		return s.ringErr == nil
	}})
	c.configurePeers(s)
}

func (c *Coordinator) relays() bool { return ptr.Deref(c.config.Pool.Relay, true) && !c.leaving }

func (c *Coordinator) configurePeers(s *subnet) {
	var peers []membership.Peer
	incomplete := false
	s.macs = map[netip.Addr]string{}
	for _, p := range c.config.Peers {
		known := len(peers)
		for _, on := range p.Subnets {
			address, err := netip.ParsePrefix(on.Address)
			mac, _ := net.ParseMAC(on.MAC)
			if err == nil && len(mac) == 6 && address.Masked() == s.address.Masked() && len(peers) == known {
				peers = append(peers, membership.Peer{Name: p.Name, PublicKey: p.PublicKey, Address: address.Addr(), Fenced: p.Fenced})
				s.macs[address.Addr()] = mac.String()
			}
		}
		incomplete = incomplete || len(peers) == known && !p.Fenced
	}
	s.group.Configure(c.interval(), peers, incomplete)
}

func (s *subnet) close() {
	if s.responder != nil {
		s.responder.Close()
	}
	s.ring.Close()
}

// tickSubnet exchanges heartbeats on a subnet and acts on the result.
func (c *Coordinator) tickSubnet(s *subnet, local membership.Local) {
	if !s.up || s.responder == nil {
		return
	}
	before := s.group.Status()
	r := s.group.Tick(local)
	for _, p := range r.Send {
		c.send(p)
	}
	for _, a := range r.Probe {
		s.responder.Probe(a)
	}
	if r.OwnersChanged || before != s.group.Status() {
		c.log.Info("announcing proxies changed", "subnet", s.address.Masked().String(), "announcers", s.group.Announcers(), "status", s.group.Status().String())
		c.decideAll()
	}
	if r.Repeat {
		s.responder.Repeat()
	}
}

// listen opens the heartbeat socket, or moves it to another port.
func (c *Coordinator) listen() {
	if c.socket != nil && c.socket.Port() != c.port() {
		c.socket.Close()
		c.socket = nil
	}
	if c.socket != nil || len(c.subnets) == 0 {
		return
	}
	socket, err := c.host.OpenSocket(c.port(), c.receive)
	if err != nil {
		c.socketErr = fmt.Errorf("%w; free the port, or set spec.heartbeat.port in the ProxyPool", err)
		return
	}
	c.socket, c.socketErr = socket, nil
}

func (c *Coordinator) receive(packet []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := membership.ErrUnknownSender
	for _, s := range c.subnets {
		var reply *membership.Packet
		if reply, err = s.group.Receive(packet); reply != nil {
			c.send(*reply)
		}
		if !errors.Is(err, membership.ErrUnknownSender) {
			break
		}
	}
	if err != nil {
		c.o.Metrics.dropped.WithLabelValues(err.Error()).Inc()
	}
}

func (c *Coordinator) send(p membership.Packet) {
	if c.socket != nil {
		c.socket.Send(p.Data, netip.AddrPortFrom(p.To, uint16(c.port())), c.interval()/2)
	}
}

// claimed handles an ARP or NDP packet in which another host says that it has address a.
func (c *Coordinator) claimed(s *subnet, a netip.Addr, mac string) {
	s.group.HostAnswered(a)
	r := c.routes[Route{a, lb.AnnounceLayer2}]
	if r == nil || r.subnet != s {
		return
	}
	for own, known := range s.macs {
		if mac == known && a != own {
			if r.duplicate == "" || r.duplicate == mac {
				c.verify(r)
			}
			return
		}
	}
	if r.duplicate == "" {
		c.log.Warn("another host answers for a load balancer address", "address", a.String(), "mac", mac, "interface", s.name)
	}
	r.duplicate, r.unanswered, c.probing[r] = mac, 0, true
}

// probe asks whether another host has a new address. It repeats the question for duplicates once
// per second, until the other host is gone.
func (c *Coordinator) probe(includeDuplicates bool) {
	budget := probesPerTick
	for r := range c.probing {
		switch s := r.subnet; {
		case budget == 0:
			return
		case s.responder == nil || !s.up || r.duplicate != "" && !includeDuplicates:
		case r.unanswered >= probeCount:
			c.verify(r)
		case s.responder.Probe(r.Address):
			r.unanswered++
			budget--
		default:
			budget = 0
		}
	}
}

// recheck looks for hosts that started answering for an address after this proxy did. Their replies
// go only to the client, so the proxy has to ask.
func (c *Coordinator) recheck() {
	if time.Since(c.rechecked) < recheckInterval {
		return
	}
	c.rechecked = time.Now()
	budget := recheckCount
	for _, r := range c.routes { // The order is random, so every address gets its turn.
		if budget > 0 && r.Mode == lb.AnnounceLayer2 && r.announcer != nil && r.duplicate == "" {
			r.subnet.responder.Probe(r.Address)
			budget--
		}
	}
}

// verify records that no foreign host has the address.
func (c *Coordinator) verify(r *route) {
	if r.duplicate != "" && r.announcer != nil {
		c.withdraw(r) // Announce it again, to take back the neighbors that learned the other host.
	}
	r.verified, r.duplicate = true, ""
	delete(c.probing, r)
	c.decide(r)
}

func (s *subnet) err() error { return cmp.Or(s.responderErr, s.restrictErr, s.ringErr) }
