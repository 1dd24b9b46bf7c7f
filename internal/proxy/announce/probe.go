package announce

import (
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/sets"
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
		// The peer has probed the address already, unless its kernel answers for one that was just added.
		peerHasProbed := !r.kernelWouldAnswer() || !c.unserved.Has(a)
		// It may also be the host that seemed foreign, if the hub had not listed it yet.
		if r.probe.foreignMAC == mac || peerHasProbed && !r.probe.foundDuplicate() {
			c.markUnique(r)
		}
		return
	}

	if !slices.ContainsFunc(c.config.Peers, func(p Peer) bool { return p.answersAsProxy(a, mac) }) {
		c.markDuplicate(r, mac)
	}
}

// answersAsProxy reports whether mac belongs to any interface of the peer, and a to none. This recognizes a
// peer before it reports that it uses a subnet.
func (p Peer) answersAsProxy(a netip.Addr, mac string) bool {
	hasMAC := func(l v1alpha1.HostLink) bool { return l.MAC == mac }
	hasAddress := func(l v1alpha1.HostLink) bool {
		own, err := netip.ParsePrefix(l.Address)
		return err == nil && own.Addr() == a
	}
	return slices.ContainsFunc(p.Links, hasMAC) && !slices.ContainsFunc(p.Links, hasAddress)
}

// markDuplicate records that the host at mac has the address.
func (c *Coordinator) markDuplicate(r *route, mac string) {
	if !r.probe.foundDuplicate() {
		c.log.Warn("another host answers for a load balancer address",
			"address", r.Address.String(), "mac", mac, "interface", r.subnet.name)
		c.statusOutdated = true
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
		if r.Address == r.subnet.address.Addr() && c.unserved.Has(r.Address) {
			c.markDuplicate(r, r.subnet.mac) // A host does not answer its own probes.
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

	if r.probe.foundDuplicate() {
		c.statusOutdated = true
	}

	r.probe = probe{state: unique}
	c.unserved.Delete(r.Address)
	delete(c.probing, r)
	c.decide(r)
}

// Allocated records that this host has never served an address. Only such an address can become foreign,
// because anyone on the subnet can forge a later conflict.
func (c *Coordinator) Allocated(a netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !slices.ContainsFunc(c.routesOf(a), func(r *route) bool { return r.probe.allowsAnnouncement() }) {
		c.unserved.Insert(a)
	}
}

// Freed undoes Allocated.
func (c *Coordinator) Freed(a netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.unserved.Delete(a)
}

// describeForeign adds the foreign addresses to a status.
func (c *Coordinator) describeForeign(status *Status) {
	status.Foreign = sets.New[netip.Addr]()
	var list []string
	for r := range c.probing {
		if r.probe.state == taken && c.unserved.Has(r.Address) {
			status.Foreign.Insert(r.Address)
			list = append(list, r.Address.String())
		}
	}

	slices.Sort(list)
	status.ForeignAddresses = list[:min(len(list), v1alpha1.MaxForeignAddresses)]
}
