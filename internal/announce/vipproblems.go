package announce

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// vipProblems describes what is wrong with a VIP. Either field may be zero.
type vipProblems struct {
	// forTenant is set if clients cannot use the VIP. Its message follows the proxy's name.
	forTenant Problem
	// forAdministrator is set if the hub administrator has to act.
	forAdministrator Problem
}

// vipDiagnosis holds the facts that explain why a VIP cannot be announced. It is valid only while
// Coordinator.mu stays locked.
type vipDiagnosis struct {
	config *Config
	links  *hostLinks
	// bgpFamilies are the families that this proxy's BGP sessions carry.
	bgpFamilies map[family]bool
	hasSpeaker  bool
}

// describeVIPs returns the VIPs that clients cannot use, and the administrator's problem with
// the lowest address.
func (d vipDiagnosis) describeVIPs(vips map[VIP]*vipState) (unreachable map[VIP]Problem, first Problem) {
	unreachable = map[VIP]Problem{}
	var firstAddress netip.Addr
	for _, v := range vips {
		if v.frontends == 0 {
			continue
		}

		problems := d.problemsOf(v)
		if problems.forTenant.exists() {
			unreachable[v.VIP] = problems.forTenant
		}
		if problems.forAdministrator.exists() && (!first.exists() || v.Address.Less(firstAddress)) {
			first = problems.forAdministrator
			firstAddress = v.Address
		}
	}
	return unreachable, first
}

func (d vipDiagnosis) problemsOf(v *vipState) vipProblems {
	if v.Mode == lb.AnnounceBGP {
		return d.bgpProblems(v)
	}
	return d.layer2Problems(v)
}

func notAnnounced(a netip.Addr, cause string) Problem {
	return problemf(clusterv1.ReasonNotAnnounced, "cannot announce %s because %s", a, cause)
}

// bgpProblems describes a VIP that none of this proxy's BGP sessions can carry. It reports a problem
// to the tenant only if the peers probably cannot advertise the VIP either.
func (d vipDiagnosis) bgpProblems(v *vipState) vipProblems {
	var problems vipProblems
	if d.bgpFamilies[familyOf(v.Address)] {
		return problems
	}

	// If the sessions carry only the other family, those of the peers probably do too.
	onlyOtherFamily := len(d.bgpFamilies) > 0
	peerAdvertises := slices.ContainsFunc(d.config.Peers, Peer.attractsTraffic)
	if onlyOtherFamily || !peerAdvertises {
		problems.forTenant = notAnnounced(v.Address, "it has no BGP session for this address")
	}

	// If all sessions are down, bgpSessions.describe has better advice.
	if onlyOtherFamily || !d.hasSpeaker {
		problems.forAdministrator = problemf(v1alpha1.ReasonBGPSessionDown,
			"no BGP session can carry %s; create a ProxyPool with the name of the proxy pool, "+
				"list a router for this proxy's zone in its spec.bgp.peers, and enable the IP family on that router",
			v.Address)
	}
	return problems
}

// layer2Problems describes a VIP for which another host answers, or that neither this proxy nor a peer has
// a usable interface for.
func (d vipDiagnosis) layer2Problems(v *vipState) vipProblems {
	if v.awaitsPreviousHolder() && v.subnet != nil {
		// The takeover is planned, so the administrator has nothing to fix.
		return vipProblems{forTenant: problemf(clusterv1.ReasonDuplicateAddress,
			"waits to take over %s, because %s can still claim it", v.Address, v.previousHolder)}
	}
	if v.probe.foundDuplicate() {
		duplicate := problemf(clusterv1.ReasonDuplicateAddress, "sees another host, with MAC address %s, answering for %s", v.probe.foreignMAC, v.Address)
		if v.controlPlane > 0 && v.probe.state == taken {
			return vipProblems{forTenant: duplicate} // This is how a takeover begins, so the proxy has no fault.
		}
		return vipProblems{
			forTenant: duplicate,
			forAdministrator: problemf(clusterv1.ReasonDuplicateAddress,
				"the host with MAC address %s on %s answers for %s; remove the address from that host, or from the AddressPool",
				v.probe.foreignMAC, v.subnet.name, v.Address),
		}
	}

	if v.subnet.isUsable() || d.config.peerCovers(v.Address) {
		return vipProblems{}
	}
	if v.subnet != nil {
		// hostProblem tells the administrator.
		return vipProblems{forTenant: notAnnounced(v.Address, "its network interface is not usable")}
	}
	return vipProblems{
		forTenant: notAnnounced(v.Address, "its host is not connected to that subnet"),
		forAdministrator: problemf(v1alpha1.ReasonNoInterface,
			"%s is in no subnet of %s; use addresses from the host's subnet, "+
				"set the ProxyPool's spec.interfaces, "+
				"or set the class's spec.proxy.announce to BGP or None",
			v.Address, d.links.describeLayer2()),
	}
}
