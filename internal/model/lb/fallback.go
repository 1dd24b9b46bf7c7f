package lb

import (
	"net/netip"
	"slices"
)

// Fallback holds the evidence that decides a target's health when its check is inconclusive.
//
// For a Node whose health port is unreachable, that is its node ports. The kernel forwards them even
// if the process that serves the health port is stopped, absent or behind a firewall. For an API
// server that refuses a lenient check, it is the other servers and NotReady.
type Fallback struct {
	// Nodes is sorted. If Local is set, it holds only the Nodes that have a ready Pod.
	Nodes []netip.Addr
	// NotReady lists the Nodes that Cluster API does not report as ready. Only lenient checks use it.
	NotReady []netip.Addr
	// OtherPeers lists the probes that reach the same cluster as Nodes by another route, such as its
	// load balancer, possibly on another port. Only lenient checks use it.
	OtherPeers []Probe
	// TCPPorts holds the TCP node ports of the pools that use the check, with one non-empty list for each
	// namespace of the cluster.
	TCPPorts [][]uint16
	// OtherPort is one of their UDP or SCTP node ports, or 0. A Node that responds to TCP on this
	// port is alive.
	OtherPort uint16
	// Local is true for the check of one Service with externalTrafficPolicy Local.
	Local bool
	// BypassesNodes is true if this host connects its sockets for these node ports straight to a Pod, although
	// it forwards clients to the Nodes. An open port then does not show that a Node is alive.
	BypassesNodes bool
}

// Fallbacks holds the fallbacks of one tenant's checks, with one for each Group. It is not part of a
// Config, so that a Pod's readiness causes no update of a data plane.
type Fallbacks map[Check][]*Fallback

// For returns the fallback of a probe, or nil.
func (all Fallbacks) For(p Probe) *Fallback {
	for _, f := range all[p.Check] {
		if _, found := slices.BinarySearchFunc(f.Nodes, p.Address, netip.Addr.Compare); found {
			return f
		}
	}
	return nil
}
