package announce

import (
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/membership"
)

// subnetSet owns the subnets that VIPs have used, and finds their problems. Coordinator.mu guards
// the set and its subnets.
type subnetSet struct {
	all []*subnet
	// recoveries outlasts the subnets, which close whenever the host loses its address on them.
	recoveries map[netip.Prefix]*membership.Recovery
	// ringsPruned is true if the kernel has no relay tables of other subnets.
	ringsPruned bool
}

// find returns the subnet with a prefix, or nil.
func (set *subnetSet) find(prefix netip.Prefix) *subnet {
	for _, s := range set.all {
		if s.prefix() == prefix {
			return s
		}
	}
	return nil
}

func (set *subnetSet) recoveryOf(prefix netip.Prefix) *membership.Recovery {
	if set.recoveries == nil {
		set.recoveries = map[netip.Prefix]*membership.Recovery{}
	}
	if set.recoveries[prefix] == nil {
		set.recoveries[prefix] = &membership.Recovery{}
	}
	return set.recoveries[prefix]
}

func (set *subnetSet) add(s *subnet) { set.all = append(set.all, s) }

// close closes a subnet and removes it.
func (set *subnetSet) close(s *subnet) {
	s.close()
	set.all = slices.DeleteFunc(set.all, func(other *subnet) bool { return other == s })
}

func (set *subnetSet) closeAll() {
	for _, s := range set.all {
		s.close()
	}
	set.all = nil
}

// countArrivals returns the sum of the rings' counters.
func (set *subnetSet) countArrivals() uint64 {
	var packets uint64
	for _, s := range set.all {
		packets += s.ring.Arrivals()
	}
	return packets
}

// pruneRings deletes the relay tables that earlier processes or settings left behind. If keepOwn is
// false, it also deletes those of the subnets in the set. It does nothing while ringsPruned is true.
func (set *subnetSet) pruneRings(keepOwn bool, deleteExcept func(keep ...netip.Prefix) error) error {
	if set.ringsPruned {
		return nil
	}
	set.ringsPruned = true

	var keep []netip.Prefix
	if keepOwn {
		for _, s := range set.all {
			keep = append(keep, s.prefix())
		}
	}
	return deleteExcept(keep...)
}

// describe returns the subnets on which this proxy can announce, sorted, for the Proxy status. Peers read
// them from the hub to learn where to send heartbeats and relayed packets.
func (set *subnetSet) describe(links *hostLinks) []v1alpha1.AnnouncementSubnet {
	var subnets []v1alpha1.AnnouncementSubnet
	for _, s := range set.all {
		if s.responder == nil {
			continue
		}
		fallback := links.fallback(s.family())
		subnets = append(subnets, v1alpha1.AnnouncementSubnet{
			Address:    s.address.String(),
			Interface:  s.name,
			MAC:        s.mac,
			Announcers: s.group.Announcers(),
			Fallback:   fallback != nil && fallback.address == s.address,
		})
	}

	slices.SortFunc(subnets, func(a, b v1alpha1.AnnouncementSubnet) int { return strings.Compare(a.Address, b.Address) })
	return subnets
}

// interfaceProblem describes the first subnet with a failed operation or without a carrier.
func (set *subnetSet) interfaceProblem() Problem {
	for _, s := range set.all {
		if err := s.err(); err != nil {
			return problemf(v1alpha1.ReasonAnnouncementFailed, "interface %s: %v", s.name, err)
		}
		if !s.up {
			return problemf(v1alpha1.ReasonNoInterface, "interface %s is down; check its cable and switch port", s.name)
		}
	}
	return Problem{}
}

// recoveryProblem describes the first subnet on which the proxy waits before it takes its addresses back.
func (set *subnetSet) recoveryProblem() Problem {
	for _, s := range set.all {
		if s.isUsable() && s.group.IsRecovering() {
			return problemf(v1alpha1.ReasonYieldedToPeer,
				"this proxy has repeatedly lost the hub, its data plane or its network on %s, so it leaves its addresses "+
					"to the others until it has worked for a while, at most five minutes; check its logs and links", s.name)
		}
	}
	return Problem{}
}

// peerProblem describes the first peer whose heartbeats are missing.
func (set *subnetSet) peerProblem(heartbeatPort int) Problem {
	for _, s := range set.all {
		missing := s.group.Missing()
		if s.responder == nil || len(missing) == 0 {
			continue
		}
		return problemf(v1alpha1.ReasonHeartbeatsMissing,
			"the host of proxy %s is up, but its heartbeats do not arrive, so both proxies may announce the same addresses; "+
				"start that proxy, or allow UDP port %d between %s and %s",
			missing[0].Name, heartbeatPort, missing[0].Address, s.address.Addr())
	}
	return Problem{}
}

// partitionProblem describes the first peer whose host is silent although the hub says that it announces.
func (set *subnetSet) partitionProblem(peers []Peer) Problem {
	for _, s := range set.all {
		for _, silent := range s.group.Unreachable() {
			announces := func(p Peer) bool { return p.Name == silent.Name && p.announcesOn(s.prefix()) }
			if slices.ContainsFunc(peers, announces) {
				return problemf(v1alpha1.ReasonHeartbeatsMissing,
					"the host of proxy %s does not answer on %s; if it is running, check the switch ports and VLANs of %s and %s",
					silent.Name, s.name, silent.Address, s.address.Addr())
			}
		}
	}
	return Problem{}
}

func (p Peer) announcesOn(prefix netip.Prefix) bool {
	return slices.ContainsFunc(p.Subnets, func(s v1alpha1.AnnouncementSubnet) bool {
		address, _ := netip.ParsePrefix(s.Address) // An invalid prefix matches nothing.
		return address.Masked() == prefix && len(s.Announcers) > 0
	})
}
