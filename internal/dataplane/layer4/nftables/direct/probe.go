package direct

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/dataplane/segment"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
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

// runProber keeps testing whether the target Nodes answer packets for a load balancer address, which direct
// forwarding requires, until the Forwarder is closed. These probes are separate from health checks. It also
// reads the host's interfaces periodically, because they determine how each Node is reached.
func (f *Forwarder) runProber() {
	var hostReadAt time.Time
	for {
		var next <-chan time.Time
		if s := f.activeSockets(); s != nil {
			if time.Since(hostReadAt) >= probeInterval {
				hostReadAt = time.Now()
				f.refreshHost(s)
			}
			next = time.After(f.probe(s))
		}

		select {
		case <-f.done:
			return
		case <-next:
		case <-f.wakeProber:
			time.Sleep(scanDelay)
		}
	}
}

// activeSockets returns nil while there is nothing to probe.
func (f *Forwarder) activeSockets() *sockets {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isInUse() {
		return nil
	}
	return f.sockets
}

// refreshHost reads the host's interfaces and addresses again, and updates the table if they have changed. A
// different set of interfaces, or a different route to a node, needs a rebuild. A node address that the host
// has gained or lost only needs relocateNodes.
func (f *Forwarder) refreshHost(s *sockets) {
	current, err := s.readHost()
	if err != nil {
		f.o.Logger.Warn("failed to read the host's interfaces", "err", err)
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.host == nil {
		return
	}
	needsRebuild := !current.hasSameDevices(f.host)
	moved := map[netip.Addr]bool{}
	for _, n := range f.nodes {
		switch next := current.locate(n.address); {
		case next.isLocal != n.isLocal:
			moved[n.address] = true
		case next != n.location:
			needsRebuild = true
		}
	}
	f.host = current

	now := time.Now()
	switch {
	case needsRebuild:
		f.kernel.stale = true
	case len(moved) > 0:
		f.relocateNodes(moved, now)
	default:
		return
	}
	f.syncInBackground(now)
}

// relocateNodes handles target addresses that have become, or have ceased to be, addresses of this host.
// Their nodes get new marks, which ends their cached flows. It avoids a rebuild, because a tenant can cause
// such changes with the addresses of its load balancers.
func (f *Forwarder) relocateNodes(addresses map[netip.Addr]bool, now time.Time) {
	dirty := &f.kernel.dirty
	for address := range addresses {
		n := f.nodes[address]
		if !slices.Contains(dirty.newNodes, n) {
			written := *n
			dirty.oldNodes = append(dirty.oldNodes, &written)
			dirty.newNodes = append(dirty.newNodes, n)
		}
		f.locateNode(n)
	}
	clear(f.verdicts)
	f.replanGroupsWith(addresses)

	hasMoved := func(t lb.Target) bool { return addresses[t.Address] }
	for _, c := range f.caches {
		for _, g := range c.groups {
			if slices.ContainsFunc(g.Targets, hasMoved) {
				f.locateGroup(g)
				c.scanBy(now)
			}
		}
	}
}

// probe runs one round of probes: it evaluates the answers to earlier probes, and sends those that are due.
// It also sends an ARP request for the probe address. No host has that address, so a node that answers would
// answer for load balancer addresses too. It returns the time until the next round.
func (f *Forwarder) probe(s *sockets) time.Duration {
	now := time.Now()
	answeredAt := map[uint16]time.Time{}
	answersErr := f.layout.Elements(f.o.Reads, f.layout.answered, func(e nft.Element) {
		answeredAt[binary.BigEndian.Uint16(e.Key)] = time.Now().Add(e.Expires - answerTimeout)
	})
	macs, neighborsErr := s.readNeighbors()
	if err := errors.Join(nl.IgnoreInterrupted(answersErr), neighborsErr); err != nil {
		f.o.Logger.Debug("failed to read the results of probes", "err", err)
		return maintenanceInterval
	}

	due, wait := f.updateProbes(answeredAt, macs, now)
	ipv4Devices := map[int]bool{}
	var err error
	for _, n := range due {
		err = errors.Join(err, f.sendProbe(s, n, macs[neighbor{n.device, n.address}]))
		ipv4Devices[n.device] = ipv4Devices[n.device] || n.address.Is4()
	}
	for device, hasIPv4 := range ipv4Devices {
		if hasIPv4 {
			err = errors.Join(err, s.resolve(neighbor{device, lb.DirectProbeAddress(false)}))
		}
	}
	if err != nil {
		f.o.Logger.Debug("failed to send a probe", "err", err)
	}
	return wait
}

// probeSoon makes the next round include a node that has no result yet.
func (f *Forwarder) probeSoon(n *node) {
	if n.probe.result == probeUndecided && n.device != 0 && !f.undecided[n] {
		f.undecided[n] = true
		wake.Signal(f.wakeProber)
	}
}

// updateProbes updates the results of the nodes in a round. It returns copies of those that are due for a probe,
// and the time until the next round.
func (f *Forwarder) updateProbes(
	answeredAt map[uint16]time.Time, macs map[neighbor]net.HardwareAddr, now time.Time,
) (due []node, wait time.Duration) {
	// The kernel's timeouts are less precise than the clock.
	const tolerance = 50 * time.Millisecond

	f.mu.Lock()
	defer f.mu.Unlock()
	nodes := f.nodesOfRound(now)
	f.undecided = map[*node]bool{}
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
			f.undecided[n] = true
		} else if before == probeUndecided {
			n.probe.sentAt = time.Time{} // The next complete round must not skip the node.
		}
	}

	clear(f.verdicts)
	f.replanGroupsWith(changed)
	f.syncInBackground(now)

	if len(f.undecided) > 0 {
		return due, undecidedProbeInterval
	}
	return due, probeInterval - now.Sub(f.completeRoundAt)
}

// nodesOfRound returns all nodes in use once in each probeInterval, and otherwise only the undecided ones. One
// tenant's new nodes therefore do not cause frequent passes over those of all tenants.
func (f *Forwarder) nodesOfRound(now time.Time) map[*node]bool {
	if now.Sub(f.completeRoundAt) < probeInterval {
		maps.DeleteFunc(f.undecided, func(n *node, _ bool) bool { return n.device == 0 })
		return f.undecided
	}

	f.completeRoundAt = now
	probed := f.nodesToProbe(now)
	for _, n := range f.nodes {
		if !probed[n] {
			n.probe = probeState{}
			f.expireNode(n, now)
		}
	}
	return probed
}

// nodesToProbe returns the nodes to test for direct forwarding: the targets of the frontends that use it or
// are waiting for the test, except those that are draining, on another subnet, or this host. It marks all
// those targets as used, so that expireNode keeps them.
func (f *Forwarder) nodesToProbe(now time.Time) map[*node]bool {
	groups := map[*lb.Group]struct{}{}
	for _, c := range f.caches {
		for _, g := range c.groups {
			groups[g.Group] = struct{}{}
		}
	}
	for _, front := range f.probed {
		_, g := f.poolAndGroup(front)
		groups[g] = struct{}{}
	}

	nodes := map[*node]bool{}
	for g := range groups {
		for _, t := range g.Targets {
			if n := f.ensureNode(t.Address, now); !t.Draining && n.device != 0 {
				nodes[n] = true
			}
		}
	}
	return nodes
}

// expireNode deletes a node that no group or flow has referred to for nodeRetention.
func (f *Forwarder) expireNode(n *node, now time.Time) {
	if now.Sub(n.usedAt) > nodeRetention {
		delete(f.nodes, n.address)
		delete(f.byMark, n.mark)
		f.kernel.dirty.oldNodes = append(f.kernel.dirty.oldNodes, n)
	}
}

// replanGroupsWith makes the next transaction recompute the slots that can contain one of the addresses.
func (f *Forwarder) replanGroupsWith(addresses map[netip.Addr]bool) {
	for address := range addresses {
		for g := range f.byTarget[address] {
			for p := range g.profiles {
				f.kernel.dirty.profiles[p] = struct{}{}
			}
		}
	}
}

// sendProbe tests whether a node answers for a load balancer address. It sends a SYN for the probe address to
// the node's MAC address, followed by a reset that aborts the connection. receiveChain records the answer. If
// mac is nil, sendProbe only asks the kernel to resolve it.
func (f *Forwarder) sendProbe(s *sockets, n node, mac net.HardwareAddr) error {
	if mac == nil || n.probe.missed > 1 {
		if err := s.resolve(neighbor{n.device, n.address}); err != nil || mac == nil {
			return err
		}
	}

	from := netip.AddrPortFrom(n.source, n.probePort())
	to := netip.AddrPortFrom(lb.DirectProbeAddress(n.address.Is6()), lb.DirectProbePort)
	etherType := f.layout.familyOf(n.address).EtherType
	return errors.Join(
		s.send(n.device, mac, etherType, segment.Build(from, to, nft.SYN, 0)),
		s.send(n.device, mac, etherType, segment.Build(from, to, nft.RST, 1)),
	)
}

// failingNodes returns the serving nodes that fail the probe. A node that has never passed counts only if
// another one passes. Otherwise the cluster may simply lack the Service that answers probes.
func (f *Forwarder) failingNodes(g *group) map[netip.Addr]bool {
	anyPasses := false
	var failed []*node
	for address := range g.serving {
		switch n := f.nodes[address]; n.probe.result {
		case probePassed:
			anyPasses = true
		case probeFailed:
			failed = append(failed, n)
		}
	}

	failing := map[netip.Addr]bool{}
	for _, n := range failed {
		if anyPasses || n.probe.everPassed {
			failing[n.address] = true
		}
	}
	return failing
}

// verdict is the reason and message of a problem. The zero value means that direct forwarding works.
type verdict struct{ reason, message string }

func unavailable(format string, args ...any) verdict {
	return verdict{reasonUnavailable, fmt.Sprintf(format, args...)}
}

// verdictKey holds what the verdict for a frontend depends on.
type verdictKey struct {
	targets *lb.Group
	// device is the interface on the subnet of the frontend's address, or 0 if the address is routed.
	device int
}

// verdictFor tells whether direct forwarding would work for a frontend that still uses NAT while its nodes
// are tested (lb.ForwardProbeDirect). Apply reports any result but the zero value as a problem. The result is
// cached, because many frontends have the same targets.
func (f *Forwarder) verdictFor(front *lb.Frontend) verdict {
	_, targets := f.poolAndGroup(front)
	key := verdictKey{targets, f.host.subnetOf(front.ID.Address).device}
	v, isKnown := f.verdicts[key]
	if !isKnown {
		v = f.evaluateTargets(key)
		f.verdicts[key] = v
	}
	return v
}

// evaluateTargets decides whether direct forwarding would work. One failing node rules it out, because Pods can
// run on any node.
func (f *Forwarder) evaluateTargets(key verdictKey) verdict {
	var passed, undecided int
	for _, t := range key.targets.Targets {
		if t.Draining {
			continue
		}

		n := f.ensureNode(t.Address, time.Now())
		f.probeSoon(n)
		if cause := f.obstacle(n, key); cause != "" {
			return unavailable("%s (%s) %s", t.Name, t.Address, cause)
		}

		switch {
		case n.isLocal || n.probe.result == probePassed:
			passed++
		case n.probe.result == probeUndecided:
			undecided++
		}
	}

	if undecided > 0 || passed == 0 {
		return verdict{reasonProbing, "the proxy is testing whether the nodes can answer clients directly"}
	}
	return verdict{}
}

// Causes of faults. Each follows the name of a node.
const (
	causeOtherSubnet     = "is not on a subnet of the proxy; connect the proxy hosts to the nodes' subnet"
	causeNoAnswer        = "does not answer for a load balancer address; check NetworkPolicies, kube-proxy and source address filters"
	causeClaimsAddresses = "answers ARP requests for load balancer addresses; set strictARP to true in kube-proxy's configuration"
	causeOtherInterface  = "is on another network than the load balancer's address; " +
		"if the nodes accept clients' packets there and can answer them, set sourceIP to Direct in the class"
)

// obstacle returns why a node rules out direct forwarding for a frontend, or "".
func (f *Forwarder) obstacle(n *node, frontend verdictKey) string {
	switch {
	case !n.isReachable():
		return causeOtherSubnet
	case !n.isLocal && frontend.device != 0 && frontend.device != n.device:
		// The node would answer through another interface than the probe tests, or drop the packet by rp_filter.
		return causeOtherInterface
	case n.probe.claimsAddresses:
		return causeClaimsAddresses
	case n.probe.result == probeFailed:
		return causeNoAnswer
	}
	return ""
}
