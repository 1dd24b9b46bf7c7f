// Package announce attracts the traffic for load balancer addresses to a proxy's host.
//
//	data plane ─▶ Apply ───┐                ┌─▶ layer2.Responder  ARP and NDP, on the owner
//	                       ├─▶ Coordinator ─┼─▶ bgp.Speaker       host routes, on every proxy
//	hub ────▶ Configure ───┘       ▲        └─▶ relay.Ring        keeps connections across moves
//	                               ▼
//	                      membership.Group ◀─▶ other proxies
//
// Every proxy serves every address, so a failover changes only who announces it. The hub takes no
// part in a failover. Membership, relay and ARP or NDP are separate for each subnet.
// With direct forwarding, a flowsync.Exchange also shares displaced flows with the whole pool.
//
// The Coordinator makes the decisions, and has the only lock. Each of its parts owns one kind of state,
// and none refers back to the Coordinator:
//
//	vipTable           the VIPs, their frontends, and the protocol that announces each
//	duplicateDetector  the probes for other hosts that answer for a layer 2 address
//	faultTracker       the monitor's verdict, and the addresses that are yielded because of it
//	hostLinks          the host's links, and the choice of a link for each VIP
//	subnetSet          the subnets in use, each with its group, responder and relay ring
//	heartbeatSocket    the UDP socket that all groups share
//	bgpSessions        the BGP speaker and its sessions
//	flowTracker        the exchange of displaced flows, and the peers that it has lost
//	pathTests          the path tests that are under way
//	arrivals           the connections that still reach a drained proxy
//	statusPublisher    the latest Status and its metrics
//
// This package neither reads the hub nor knows the proxy's main loop. Its subpackage controller does.
//
// Start reading at Coordinator.tick, and then decide.go.
package announce

import (
	"net/netip"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Protocol tells the network to send the traffic for an address to this host. Calls to Announce
// and Withdraw alternate for each address.
type Protocol interface {
	Announce(netip.Addr) error
	Withdraw(netip.Addr) error
}

// Config is the configuration from the hub. It can be saved as JSON.
type Config struct {
	// Pool lists only the BGP peers of this proxy.
	Pool v1alpha1.ProxyPoolSpec
	// UnknownSetting is the path of a field of the ProxyPool that this version lacks, or "".
	UnknownSetting string
	// Passwords holds the BGP passwords by peer address. A peer whose password is missing is not used.
	Passwords map[string][]byte
	Draining  bool
	Peers     []Peer
}

// Peer is another proxy of the pool.
type Peer struct {
	Name      string
	PublicKey []byte
	Fenced    bool
	Subnets   []v1alpha1.AnnouncementSubnet
	// Links and ExtraAddresses are the fields of the peer's v1alpha1.ProxyAnnouncement.
	Links, ExtraAddresses []v1alpha1.HostLink
	// Advertises is true if the peer has an established BGP session.
	Advertises bool
}

// Dataplane describes the data plane after an update.
type Dataplane struct {
	Version membership.Version
	// FromHub is true if the configuration is from the hub, and not from the checkpoint.
	FromHub bool
	// Stopped is true if the proxy is fenced.
	Stopped bool
	// Rejected lists the frontends that the data plane does not serve.
	Rejected []lb.Problem
	// Closing lists the removed frontends that still have connections.
	Closing map[lb.FrontendID]int64
	// Withheld holds the addresses whose frontends the data plane lacks because they were in Status.Foreign.
	Withheld sets.Set[netip.Addr]
}

// VIP is a virtual IP: the address of a load balancer, and the way in which it is announced.
type VIP struct {
	Address netip.Addr
	Mode    lb.AnnounceMode
}

// Problem has the reason and message of a condition.
type Problem struct{ Reason, Message string }

// Status is an immutable snapshot of a Coordinator.
type Status struct {
	v1alpha1.ProxyAnnouncement
	// Problem is the most severe problem of this proxy, or the zero value.
	Problem Problem
	// Unreachable lists the VIPs that clients cannot use through any proxy.
	Unreachable map[VIP]Problem
	// Yielded is true for the addresses that this proxy leaves to its peers. It is false for those that it
	// keeps despite a fault, and has no entry for the others.
	Yielded map[netip.Addr]bool
	// Taken holds the addresses that this proxy does not announce because another host answered for them
	// first. Foreign holds those among them that this host has never served.
	Taken, Foreign sets.Set[netip.Addr]
	// AwaitsConfirmation is true while the proxy announces nothing because of Coordinator.AwaitConfirmation.
	AwaitsConfirmation bool
	// Drained is true if the proxy is draining and announces no address that has frontends.
	Drained bool
	// Superseded is true if the proxy has lost the hub, and has left an address with HTTP ports to a peer
	// that has not. Clients that reconnect then get the current configuration.
	Superseded bool
}
