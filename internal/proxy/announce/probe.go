package announce

import (
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/lb"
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

// probeState says whether a foreign host, which is one that is not a proxy, has a layer 2 address.
//
//	unverified ──▶ unique ◀──▶ contested
//	    │            ▲
//	    └─▶ taken ───┘
type probeState int

const (
	// unverified means that the first probes are under way.
	unverified probeState = iota
	// unique means that no foreign host answers for the address.
	unique
	// taken means that a foreign host had the address first. The proxy waits until it is gone.
	taken
	// contested means that a foreign host began to answer later. The proxy keeps announcing.
	contested
)

// probe is the search for a foreign host with the address of a route.
type probe struct {
	state probeState
	// foreignMAC is the hardware address of that host in the states taken and contested.
	foreignMAC string
	// unanswered counts the probes since a foreign host last answered.
	unanswered int
}

func (p *probe) allowsAnnouncement() bool { return p.state == unique || p.state == contested }

func (p *probe) foundDuplicate() bool { return p.state == taken || p.state == contested }

func (p *probe) recordForeignHost(mac string) {
	switch p.state {
	case unverified:
		p.state = taken
	case unique:
		p.state = contested
	}
	p.foreignMAC = mac
	p.unanswered = 0
}

// handleClaim handles an ARP or NDP packet in which another host says that it has address a.
func (c *Coordinator) handleClaim(s *subnet, a netip.Addr, mac string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s.group.HostAnswered(a)
	r := c.routes[Route{Address: a, Mode: lb.AnnounceLayer2}]
	if r == nil || r.subnet != s {
		return
	}

	if s.isPeerAnnouncement(a, mac) {
		// The peer has probed the address already. It may also be the host that seemed foreign, if
		// the hub had not listed it yet.
		if !r.probe.foundDuplicate() || r.probe.foreignMAC == mac {
			c.markUnique(r)
		}
		return
	}

	if !r.probe.foundDuplicate() {
		c.log.Warn("another host answers for a load balancer address", "address", a.String(), "mac", mac, "interface", s.name)
	}
	r.probe.recordForeignHost(mac)
	c.probing[r] = true
}

// isPeerAnnouncement reports whether mac belongs to a peer, and a is not that peer's own address.
func (s *subnet) isPeerAnnouncement(a netip.Addr, mac string) bool {
	for _, peer := range s.peerHosts {
		if peer.MAC == mac && peer.Address != a {
			return true
		}
	}
	return false
}

// probeNewForDuplicates asks whether another host has a new address. It repeats the question for
// duplicates only when maintenance is due, until the other host is gone.
func (c *Coordinator) probeNewForDuplicates(maintenanceDue bool) {
	budget := probesPerTick
	for r := range c.probing {
		if budget == 0 {
			return
		}
		if !r.subnet.isUsable() {
			continue
		}
		if r.probe.foundDuplicate() && !maintenanceDue {
			continue
		}
		if r.probe.unanswered >= probeCount {
			c.markUnique(r)
			continue
		}

		sent := r.subnet.responder.Probe(r.Address)
		if !sent {
			return // Further attempts could each block until their timeout, and delay the heartbeats.
		}
		r.probe.unanswered++
		budget--
	}
}

// probeAnnouncedForDuplicates looks for hosts that started answering for an address after this proxy did. Their
// replies go only to the client, so the proxy has to ask.
func (c *Coordinator) probeAnnouncedForDuplicates() {
	if time.Since(c.lastRecheck) < recheckInterval {
		return
	}
	c.lastRecheck = time.Now()

	budget := recheckCount
	for _, r := range c.routes { // The order is random, so every address gets its turn.
		if budget == 0 {
			return
		}
		if r.Mode == lb.AnnounceLayer2 && r.protocol != nil && !r.probe.foundDuplicate() {
			r.subnet.responder.Probe(r.Address)
			budget--
		}
	}
}

// markUnique records that no foreign host has the address, and announces it if that is due.
func (c *Coordinator) markUnique(r *route) {
	if r.probe.state == contested {
		c.withdraw(r) // Announce it again, to take back the neighbors that learned the other host.
	}

	r.probe = probe{state: unique}
	delete(c.probing, r)
	c.decide(r)
}
