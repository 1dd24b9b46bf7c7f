package direct

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
)

// node is a target address.
type node struct {
	address netip.Addr
	mark    mark
	location
	// usedAt is when a group or a flow last referred to the node.
	usedAt time.Time
	probe  probeState
}

// nodeSet holds the nodes of all tenants. It knows how this host reaches each one, and which of them can answer
// clients directly.
type nodeSet struct {
	host       *hostReader
	dirty      *dirty
	wakeProber chan struct{}

	byAddress map[netip.Addr]*node
	byMark    map[mark]*node
	lastMark  mark
	// undecided holds the nodes that await the first result of a probe.
	undecided map[*node]bool
	// problems caches the results of problemFor. It must be cleared when a node's location or probe state changes.
	problems map[problemKey]problem
}

func (s *nodeSet) reset() {
	s.byAddress = map[netip.Addr]*node{}
	s.byMark = map[mark]*node{}
	s.lastMark = firstNodeMark
	s.undecided = map[*node]bool{}
	s.problems = map[problemKey]problem{}
}

// ensure returns the node for a target address, and adds it to the model if necessary. It marks the node
// as used, which keeps expire from deleting it.
func (s *nodeSet) ensure(address netip.Addr, now time.Time) *node {
	n := s.byAddress[address]
	if n == nil {
		n = &node{address: address}
		s.byAddress[address] = n
		s.locate(n)
		s.dirty.newNodes = append(s.dirty.newNodes, n)
		wake.Signal(s.wakeProber)
	}
	n.usedAt = now
	return n
}

// locate determines how this host reaches a node, and gives the node a new mark. Cached flows that have
// the previous mark no longer lead to the node.
func (s *nodeSet) locate(n *node) {
	if s.host.current == nil {
		// If this fails, the rebuild of the table reads the host again, and reports the error.
		s.dirty.table = true
		if host, err := s.host.read(); err == nil {
			s.host.current = host
		}
	}
	if s.host.current != nil {
		n.location = s.host.current.locate(n.address)
	}

	delete(s.byMark, n.mark)
	s.lastMark = max((s.lastMark+1)&^markLocal, firstNodeMark)
	n.mark = s.lastMark
	if n.isLocal {
		n.mark |= markLocal
	}
	s.byMark[n.mark] = n
}

// expire deletes a node that no group or flow has referred to for nodeRetention.
func (s *nodeSet) expire(n *node, now time.Time) {
	if now.Sub(n.usedAt) > nodeRetention {
		delete(s.byAddress, n.address)
		delete(s.byMark, n.mark)
		s.dirty.oldNodes = append(s.dirty.oldNodes, n)
	}
}

// probeSoon makes the next round include a node that has no result yet.
func (s *nodeSet) probeSoon(n *node) {
	if n.probe.result == probeUndecided && n.device != 0 && !s.undecided[n] {
		s.undecided[n] = true
		wake.Signal(s.wakeProber)
	}
}

// usableTargets returns the targets that may get slots for direct forwarding. Packets are sent to a node's
// MAC address, so it removes the targets on other subnets. It also removes those that fail the test for
// direct forwarding (see sendProbe), unless all do.
func (s *nodeSet) usableTargets(g *group, targets []lb.Target) []lb.Target {
	targets = slices.DeleteFunc(targets, func(t lb.Target) bool { return !s.byAddress[t.Address].isReachable() })
	if len(targets) == 0 {
		return nil
	}

	failing := s.failing(g)
	isFailing := func(t lb.Target) bool { return failing[t.Address] }
	if passing := slices.DeleteFunc(slices.Clone(targets), isFailing); len(passing) > 0 {
		return passing
	}
	return targets
}

// groupFaults returns the serving targets of a group for which direct forwarding has a problem, with the
// causes.
func (s *nodeSet) groupFaults(g *group) []dataplane.TargetFault {
	failing := s.failing(g)
	causes := map[netip.Addr]string{}
	for address := range g.serving {
		switch n := s.byAddress[address]; {
		case !n.isReachable():
			causes[address] = causeOtherSubnet
		case failing[address]:
			causes[address] = causeNoAnswer
		case n.probe.claimsAddresses:
			causes[address] = causeClaimsAddresses
		}
	}
	return sortedFaults(causes)
}

func sortedFaults(faults map[netip.Addr]string) (sorted []dataplane.TargetFault) {
	for address, cause := range faults {
		sorted = append(sorted, dataplane.TargetFault{Address: address, Cause: cause})
	}
	slices.SortFunc(sorted, func(a, b dataplane.TargetFault) int { return a.Address.Compare(b.Address) })
	return sorted
}

// failing returns the serving nodes that fail the probe. A node that has never passed counts only if
// another one passes. Otherwise the cluster may simply lack the Service that answers probes.
func (s *nodeSet) failing(g *group) map[netip.Addr]bool {
	anyPasses := false
	var failed []*node
	for address := range g.serving {
		switch n := s.byAddress[address]; n.probe.result {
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

// problem says why a frontend is not forwarded directly. The zero value means that direct forwarding works.
type problem struct{ reason, message string }

func unavailable(format string, args ...any) problem {
	return problem{reasonUnavailable, fmt.Sprintf(format, args...)}
}

// problemKey holds what the problem of a frontend depends on.
type problemKey struct {
	targets *lb.Group
	// device is the interface on the subnet of the frontend's address, or 0 if the address is routed.
	device int
}

// problemFor tells whether direct forwarding would work for a frontend that still uses NAT while its nodes are
// tested (lb.ForwardProbeDirect). The result is cached, because many frontends have the same targets.
func (s *nodeSet) problemFor(address netip.Addr, targets *lb.Group) problem {
	key := problemKey{targets, s.host.current.subnetOf(address).device}
	p, isKnown := s.problems[key]
	if !isKnown {
		p = s.evaluateTargets(key)
		s.problems[key] = p
	}
	return p
}

// evaluateTargets decides whether direct forwarding would work. One failing node rules it out, because Pods can
// run on any node.
func (s *nodeSet) evaluateTargets(key problemKey) problem {
	var passed, undecided int
	for _, t := range key.targets.Targets {
		if t.Draining {
			continue
		}

		n := s.ensure(t.Address, time.Now())
		s.probeSoon(n)
		if cause := obstacle(n, key); cause != "" {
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
		return problem{reasonProbing, "the proxy is testing whether the nodes can answer clients directly"}
	}
	return problem{}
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
func obstacle(n *node, frontend problemKey) string {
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
