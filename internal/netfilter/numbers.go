package netfilter

import "math"

// MainTable is the name of the nftables data plane's table.
const MainTable = "fairlead"

// Hook priorities, in ascending order. At each hook, the chain with the lowest one runs first. The kernel
// attaches all NAT chains of a hook at -100 or, for source NAT, at 100, so their priorities order
// them only among themselves.

// Priorities of filter and route chains.
const (
	// PriorityForwardFirst and PriorityForwardLast enclose the host's firewall, including iptables-legacy.
	PriorityForwardFirst = math.MinInt16
	// PriorityReturnUnmark clears a return path's mark before other programs see it.
	PriorityReturnUnmark = -400
	// PriorityTunnelArrive removes the lane from an alias after defragmentation, and before conntrack.
	PriorityTunnelArrive = -350
	// PriorityProbe reads and clears the mark of a probe before the raw chains of other programs.
	PriorityProbe = -301
	// PriorityRaw is before conntrack, which has -200.
	PriorityRaw = -300
	// PriorityTunnelReplies drops what a tenant initiates before another table acts on it.
	PriorityTunnelReplies = -190
	// PriorityRelay passes on an unknown connection before another table can reset it.
	PriorityRelay = -150
	// PriorityReturnLabel is before the chains that reject or translate a connection.
	PriorityReturnLabel = -145
	// PrioritySYNProxyMark marks an ACK with a cookie before the main table can drop it as invalid.
	PrioritySYNProxyMark = -140
	// PriorityMainFilter is before DNAT, so requests still have the load balancer's address.
	PriorityMainFilter = -110
	// PriorityReturnMark is after DNAT, and before the reverse path filter of firewalld.
	PriorityReturnMark = -90
	// PriorityTunnelFragment is after DNAT, so requests have an alias.
	PriorityTunnelFragment = -80
	// PriorityTunnelForward is before the host's firewall.
	PriorityTunnelForward = -10
	// PriorityDirect applies to the ingress hook, which comes before all others.
	PriorityDirect = 0
	// PriorityPortsDeliver is after IPVS, which has 99 and takes the connections of kube-proxy's IPVS mode.
	PriorityPortsDeliver = 110
	// PriorityPortsWildcard is after PriorityPortsDeliver, which drops the invalid packets.
	PriorityPortsWildcard = 111
	// PriorityTunnelLeave adds the lane to an alias after source NAT.
	PriorityTunnelLeave = 290
	// PriorityRelayResets is after source NAT, so replies have the load balancer's address again.
	PriorityRelayResets = 300
	PriorityForwardLast = math.MaxInt16
)

// Priorities of NAT chains. They see only the first packet of a connection, and the first chain that
// translates it is the last one. kube-proxy has -100 and 100, in both iptables and nftables mode.
const (
	// PrioritySYNProxySkipNAT hides an ACK with a cookie from the other NAT chains.
	PrioritySYNProxySkipNAT = -140
	// PriorityPortsRedirect sends the clients of a listener to its private port.
	PriorityPortsRedirect = -103
	// PriorityMainDNAT chooses a target.
	PriorityMainDNAT = -102
	// PriorityPortsClose rejects what is left for an added address before it reaches a node port.
	PriorityPortsClose = -101
	// PriorityMainLocalDNAT translates to a target on this host if kube-proxy has not.
	PriorityMainLocalDNAT = -99
	// PriorityTunnelSNAT chooses a lane before another chain can masquerade the connection.
	PriorityTunnelSNAT = 90
	// PriorityMainSNAT lets kube-proxy clear its own packet mark first.
	PriorityMainSNAT = 101
)

// Conntrack marks and labels. Open connections keep them across upgrades, and docs/guides/run-proxies.md
// tells administrators to reserve them.
const (
	// ConntrackMarkMain, under ConntrackMarkMask, identifies the connections of the main table. The other
	// bits belong to the nftables data plane.
	ConntrackMarkMain = 0x1b000000
	ConntrackMarkMask = 0xff000000
	// ConntrackMarkDelegated is the one of those bits that other tables read. The connection's target is a node
	// port on this host, so kube-proxy chooses its final destination.
	ConntrackMarkDelegated = 1 << 19
	// ConntrackMarkKubeProxy identifies a connection to a load balancer that kube-proxy on this host serves.
	ConntrackMarkKubeProxy = 0x1c000000

	// FirstReturnLabel is the label of the first return path. The others follow, up to 127.
	FirstReturnLabel = 96
)

// Packet marks. Direct forwarding needs no reserved values: it uses the whole mark as a variable, and
// clears it before a packet reaches the IP stack.
const (
	// PacketMarkMask applies to the next two marks. Calico changes the other bits at will. The values also
	// avoid the bits of Cilium (0xf00), the portmap plugin (0x2000) and kube-proxy (0xc000).
	PacketMarkMask = 0xffff
	// PacketMarkSYNProxy identifies an ACK that the SYN proxy is about to check.
	PacketMarkSYNProxy = 0x1000
	// PacketMarkProbe exempts the probes of the nftables data plane from conntrack.
	PacketMarkProbe = 0x1020

	// The marks of return paths start at FirstReturnMark and fit in ReturnMarkBits, which kube-proxy and
	// Calico do not use. They are compared under the wider ReturnMarkMask, to tell them from other marks.
	FirstReturnMark = 0x40
	ReturnMarkBits  = 0x7f
	ReturnMarkMask  = 0xfff
)

// TTLs, or hop limits in IPv6. Unlike marks they reach other hosts, so all versions must agree on them.
const (
	// TTLRelay is the TTL with which a packet enters the relay ring. Each host decrements it.
	TTLRelay = 255
	// TTLForwarded is the TTL with which a directly forwarded packet arrives at its node. Clients start from
	// 64, 128 or 255, so their packets do not have it. A client that forges it gets what a client on the
	// host gets.
	TTLForwarded = 199
	// TTLLowestReturned is the lowest TTL of a packet that a node has sent back. It allows for some routers.
	TTLLowestReturned = 190
	// TTLProbe makes a probe look like the packet of a client.
	TTLProbe = 64
)
