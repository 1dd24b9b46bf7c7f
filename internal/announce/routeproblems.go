package announce

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// routeProblems describes what is wrong with a route. Either field may be zero.
type routeProblems struct {
	// forTenant is set if clients cannot use the route. Its message follows the proxy's name.
	forTenant Problem
	// forAdministrator is set if the hub administrator has to act.
	forAdministrator Problem
}

// routeDiagnosis holds the facts that explain why a route cannot be announced. It is valid only while
// Coordinator.mu stays locked.
type routeDiagnosis struct {
	config *Config
	links  *hostLinks
	// bgpFamilies are the families that this proxy's BGP sessions carry.
	bgpFamilies map[family]bool
	hasSpeaker  bool
}

// describeRoutes returns the routes that clients cannot use, and the administrator's problem with
// the lowest address.
func (d routeDiagnosis) describeRoutes(routes map[Route]*route) (unreachable map[Route]Problem, first Problem) {
	unreachable = map[Route]Problem{}
	var firstAddress netip.Addr
	for _, r := range routes {
		if r.frontends == 0 {
			continue
		}

		problems := d.problemsOf(r)
		if problems.forTenant.exists() {
			unreachable[r.Route] = problems.forTenant
		}
		if problems.forAdministrator.exists() && (!first.exists() || r.Address.Less(firstAddress)) {
			first = problems.forAdministrator
			firstAddress = r.Address
		}
	}
	return unreachable, first
}

func (d routeDiagnosis) problemsOf(r *route) routeProblems {
	if r.Mode == lb.AnnounceBGP {
		return d.bgpProblems(r)
	}
	return d.layer2Problems(r)
}

func notAnnounced(a netip.Addr, cause string) Problem {
	return problemf(clusterv1.ReasonNotAnnounced, "cannot announce %s because %s", a, cause)
}

// bgpProblems describes a route that none of this proxy's BGP sessions can carry. The tenant is told only if
// the peers probably cannot advertise it either.
func (d routeDiagnosis) bgpProblems(r *route) routeProblems {
	var problems routeProblems
	if d.bgpFamilies[familyOf(r.Address)] {
		return problems
	}

	// If the sessions carry only the other family, those of the peers probably do too.
	onlyOtherFamily := len(d.bgpFamilies) > 0
	peerAdvertises := slices.ContainsFunc(d.config.Peers, Peer.attractsTraffic)
	if onlyOtherFamily || !peerAdvertises {
		problems.forTenant = notAnnounced(r.Address, "it has no BGP session for this address")
	}

	// If all sessions are down, bgpSessions.describe has better advice.
	if onlyOtherFamily || !d.hasSpeaker {
		problems.forAdministrator = problemf(v1alpha1.ReasonBGPSessionDown,
			"no BGP session can carry %s; create a ProxyPool with the name of the proxy pool, "+
				"list a router for this proxy's zone in its spec.bgp.peers, and enable the IP family on that router",
			r.Address)
	}
	return problems
}

// layer2Problems describes a route for which another host answers, or that neither this proxy nor a peer has
// a usable interface for.
func (d routeDiagnosis) layer2Problems(r *route) routeProblems {
	if r.awaitsPreviousHolder() && r.subnet != nil {
		// The takeover is planned, so the administrator has nothing to fix.
		return routeProblems{forTenant: problemf(clusterv1.ReasonDuplicateAddress,
			"waits to take over %s, because %s can still claim it", r.Address, r.previousHolder)}
	}
	if r.probe.foundDuplicate() {
		duplicate := problemf(clusterv1.ReasonDuplicateAddress, "sees another host, with MAC address %s, answering for %s", r.probe.foreignMAC, r.Address)
		if r.controlPlane > 0 && r.probe.state == taken {
			return routeProblems{forTenant: duplicate} // This is how a takeover begins, so the proxy has no fault.
		}
		return routeProblems{
			forTenant: duplicate,
			forAdministrator: problemf(clusterv1.ReasonDuplicateAddress,
				"the host with MAC address %s on %s answers for %s; remove the address from that host, or from the AddressPool",
				r.probe.foreignMAC, r.subnet.name, r.Address),
		}
	}

	if r.subnet.isUsable() || d.config.peerCovers(r.Address) {
		return routeProblems{}
	}
	if r.subnet != nil {
		// hostProblem tells the administrator.
		return routeProblems{forTenant: notAnnounced(r.Address, "its network interface is not usable")}
	}
	return routeProblems{
		forTenant: notAnnounced(r.Address, "its host is not connected to that subnet"),
		forAdministrator: problemf(v1alpha1.ReasonNoInterface,
			"%s is in no subnet of %s; use addresses from the host's subnet, "+
				"set the ProxyPool's spec.interfaces, "+
				"or set the class's spec.proxy.announce to BGP or None",
			r.Address, d.links.describeLayer2()),
	}
}
