package direct

import (
	"encoding/binary"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/segment"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

const (
	// A node is probed at undecidedProbeInterval until it has a result, and then at probeInterval.
	undecidedProbeInterval = 250 * time.Millisecond
	probeInterval          = 3 * time.Second
	// A node fails once it has missed minMissedProbes probes and has been silent for answerTimeout. That is also
	// the time that kube-proxy gets to learn the probe address.
	minMissedProbes = 3
	answerTimeout   = 10 * time.Second
	// nodeRetention is how long an unused node keeps its mark. It exceeds the time between two scans.
	nodeRetention = 10 * time.Minute
)

type probeResult int

const (
	probeUndecided probeResult = iota
	probePassed
	// probeFailed means that the node answers ARP or NDP, but not the probe.
	probeFailed
	// probeAbsent means that the node is down, which says nothing about direct forwarding.
	probeAbsent
)

// probeState holds what the probes have shown about a node. It is the zero value while the node is unused.
type probeState struct {
	result     probeResult
	everPassed bool
	// claimsAddresses is true if the node answers ARP requests for the addresses of Services.
	claimsAddresses bool
	// silentSince is the time of the first probe since the last answer, and missed counts those probes.
	silentSince, sentAt time.Time
	missed              int
}

// update records the outcome of testing whether a node answers for a load balancer address. A silent node
// fails only after several probes and answerTimeout. If its MAC address is unknown (isPresent is false), it
// counts as down instead, which does not rule out direct forwarding.
func (s *probeState) update(answered, isPresent bool, now time.Time) {
	switch {
	case answered:
		s.result = probePassed
		s.everPassed = true
		s.missed = 0
	case s.missed < minMissedProbes || now.Sub(s.silentSince) < answerTimeout:
	case !isPresent:
		s.result = probeAbsent
	case s.result == probeAbsent: // The node is back, and gets the full time again.
		s.result = probeUndecided
		s.missed = 0
	default:
		s.result = probeFailed
	}
}

// startProbe reports whether a probe is due, and if so, records it as sent.
func (s *probeState) startProbe(now time.Time) bool {
	interval := probeInterval
	if s.result == probeUndecided {
		interval = undecidedProbeInterval
	}
	if now.Sub(s.sentAt) < interval*9/10 {
		return false
	}

	if s.missed == 0 {
		s.silentSince = now
	}
	s.missed++
	s.sentAt = now
	return true
}

// probePort returns the source port of a node's probes. All answers come from the same probe address, so only
// the port shows which node has answered.
func (n *node) probePort() uint16 {
	const firstPort, ports = 1024, 28976 // Cilium would take an answer to a node port.
	return uint16(firstPort + n.mark%ports)
}

// prober tests whether the nodes can answer clients directly, and follows the changes of the host's interfaces.
type prober struct {
	worker

	nodes *nodeSet
	host  *hostReader
	// completeRoundAt is the time of the last round that included all nodes.
	completeRoundAt time.Time
}

// run keeps testing whether the target Nodes answer packets for a load balancer address, which direct
// forwarding requires, until the Forwarder is closed. These probes are separate from health checks. It also
// reads the host's interfaces periodically, because they determine how each Node is reached.
func (p *prober) run(done <-chan struct{}) {
	var hostReadAt time.Time
	for {
		var next <-chan time.Time
		if s := p.activeSockets(); s != nil {
			if time.Since(hostReadAt) >= probeInterval {
				hostReadAt = time.Now()
				p.refreshHost(s)
			}
			next = time.After(p.probe(s))
		}

		select {
		case <-done:
			return
		case <-next:
		case <-p.nodes.wakeProber:
			time.Sleep(scanDelay)
		}
	}
}

// activeSockets returns nil while there is nothing to probe.
func (p *prober) activeSockets() *sockets {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.model.isInUse() {
		return nil
	}
	return p.host.sockets
}

// refreshHost reads the host's interfaces and addresses again, and updates the table if they have changed. A
// different set of interfaces, or a different route to a node, needs a rebuild. A node address that the host
// has gained or lost only needs relocateNodes.
func (p *prober) refreshHost(s *sockets) {
	current, err := s.readHost()
	if err != nil {
		p.log.Warn("failed to read the host's interfaces", "err", err)
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.host.current == nil {
		return
	}
	needsRebuild := !current.hasSameDevices(p.host.current)
	moved := map[netip.Addr]bool{}
	for _, n := range p.nodes.byAddress {
		switch next := current.locate(n.address); {
		case next.isLocal != n.isLocal:
			moved[n.address] = true
		case next != n.location:
			needsRebuild = true
		}
	}
	p.host.current = current

	now := time.Now()
	switch {
	case needsRebuild:
		p.model.dirty.table = true
	case len(moved) > 0:
		p.model.relocateNodes(moved, now)
	default:
		return
	}
	p.syncInBackground(now)
}

// probe runs one round of probes: it evaluates the answers to earlier probes, and sends those that are due.
// It also sends an ARP request for the probe address. No host has that address, so a node that answers would
// answer for load balancer addresses too. It returns the time until the next round.
func (p *prober) probe(s *sockets) time.Duration {
	now := time.Now()
	answeredAt := map[uint16]time.Time{}
	answersErr := p.layout.Elements(p.reads, p.layout.answered, func(e nft.Element) {
		answeredAt[binary.BigEndian.Uint16(e.Key)] = time.Now().Add(e.Expires - answerTimeout)
	})
	macs, neighborsErr := s.readNeighbors()
	if err := errors.Join(nl.IgnoreInterrupted(answersErr), neighborsErr); err != nil {
		p.log.Debug("failed to read the results of probes", "err", err)
		return maintenanceInterval
	}

	due, wait := p.updateProbes(answeredAt, macs, now)
	ipv4Devices := map[int]bool{}
	var err error
	for _, n := range due {
		err = errors.Join(err, p.sendProbe(s, n, macs[neighbor{n.device, n.address}]))
		ipv4Devices[n.device] = ipv4Devices[n.device] || n.address.Is4()
	}
	for device, hasIPv4 := range ipv4Devices {
		if hasIPv4 {
			err = errors.Join(err, s.resolve(neighbor{device, lb.DirectProbeAddress(false)}))
		}
	}
	if err != nil {
		p.log.Debug("failed to send a probe", "err", err)
	}
	return wait
}

// updateProbes updates the results of the nodes in a round. It returns copies of those that are due for a probe,
// and the time until the next round.
func (p *prober) updateProbes(
	answeredAt map[uint16]time.Time, macs map[neighbor]net.HardwareAddr, now time.Time,
) (due []node, wait time.Duration) {
	// The kernel's timeouts are less precise than the clock.
	const tolerance = 50 * time.Millisecond

	p.mu.Lock()
	defer p.mu.Unlock()
	nodes := p.nodesOfRound(now)
	p.nodes.undecided = map[*node]bool{}
	changed := map[netip.Addr]bool{}

	for n := range nodes {
		before := n.probe.result
		mac := macs[neighbor{n.device, n.address}]
		answered := n.probe.missed > 0 && answeredAt[n.probePort()].After(n.probe.silentSince.Add(-tolerance))
		n.probe.update(answered, mac != nil, now)
		n.probe.claimsAddresses = mac != nil && slices.Equal(mac, macs[neighbor{n.device, lb.DirectProbeAddress(false)}])
		if n.probe.result != before {
			changed[n.address] = true
		}

		if n.probe.startProbe(now) {
			due = append(due, *n)
		}
		if n.probe.result == probeUndecided {
			p.nodes.undecided[n] = true
		} else if before == probeUndecided {
			n.probe.sentAt = time.Time{} // The next complete round must not skip the node.
		}
	}

	clear(p.nodes.problems)
	p.model.replanGroupsWith(changed)
	p.syncInBackground(now)

	if len(p.nodes.undecided) > 0 {
		return due, undecidedProbeInterval
	}
	return due, probeInterval - now.Sub(p.completeRoundAt)
}

// nodesOfRound returns all nodes in use once in each probeInterval, and otherwise only the undecided ones. One
// tenant's new nodes therefore do not cause frequent passes over those of all tenants.
func (p *prober) nodesOfRound(now time.Time) map[*node]bool {
	if now.Sub(p.completeRoundAt) < probeInterval {
		maps.DeleteFunc(p.nodes.undecided, func(n *node, _ bool) bool { return n.device == 0 })
		return p.nodes.undecided
	}

	p.completeRoundAt = now
	probed := p.nodesToProbe(now)
	for _, n := range p.nodes.byAddress {
		if !probed[n] {
			n.probe = probeState{}
			p.nodes.expire(n, now)
		}
	}
	return probed
}

// nodesToProbe returns the nodes to test for direct forwarding: the targets of the frontends that use it or
// are waiting for the test, except those that are draining, on another subnet, or this host. It marks all
// those targets as used, so that they do not expire.
func (p *prober) nodesToProbe(now time.Time) map[*node]bool {
	groups := map[*lb.Group]bool{}
	for _, forwarded := range p.model.caches {
		for _, g := range forwarded.groups {
			groups[g.Group] = true
		}
	}
	for _, awaitingTest := range p.model.probed {
		_, g := p.model.poolAndGroup(awaitingTest)
		groups[g] = true
	}

	nodes := map[*node]bool{}
	for g := range groups {
		for _, t := range g.Targets {
			n := p.nodes.ensure(t.Address, now)
			isNeighbor := n.device != 0
			if isNeighbor && !t.Draining {
				nodes[n] = true
			}
		}
	}
	return nodes
}

// sendProbe tests whether a node answers for a load balancer address. It sends a SYN for the probe address to
// the node's MAC address, followed by a reset that aborts the connection. receiveChain records the answer. If
// mac is nil, sendProbe only asks the kernel to resolve it.
func (p *prober) sendProbe(s *sockets, n node, mac net.HardwareAddr) error {
	if mac == nil || n.probe.missed > 1 {
		if err := s.resolve(neighbor{n.device, n.address}); err != nil || mac == nil {
			return err
		}
	}

	from := netip.AddrPortFrom(n.source, n.probePort())
	to := netip.AddrPortFrom(lb.DirectProbeAddress(n.address.Is6()), lb.DirectProbePort)
	etherType := p.layout.familyOf(n.address).EtherType
	return errors.Join(
		s.send(n.device, mac, etherType, segment.Build(from, to, nft.SYN, 0)),
		s.send(n.device, mac, etherType, segment.Build(from, to, nft.RST, 1)),
	)
}
