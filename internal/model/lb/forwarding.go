package lb

import "net/netip"

// Forwarding selects how the packets of a Frontend reach its targets.
type Forwarding string

const (
	// ForwardNAT sends connections to the targets' addresses and the Pool's port.
	ForwardNAT Forwarding = ""
	// ForwardProbeDirect forwards like ForwardNAT. The data plane also reports a Degraded problem for the
	// frontend until it has found that ForwardDirect would work.
	ForwardProbeDirect Forwarding = "ProbeDirect"
	// ForwardDirect passes packets to the targets with their addresses and ports unchanged. The targets
	// answer clients directly.
	ForwardDirect Forwarding = "Direct"
)

// DirectProbePort is the TCP port of DirectProbeAddress.
const DirectProbePort = 9

// DirectProbeAddress returns the address with which proxies test direct forwarding to a target. A
// target passes if it answers a SYN for this address, with a SYN-ACK or a reset. The addresses are
// reserved as placeholders by RFC 7600 and RFC 9780, so no host uses them.
func DirectProbeAddress(ipv6 bool) netip.Addr {
	if ipv6 {
		return netip.MustParseAddr("100:0:0:1::8")
	}
	return netip.MustParseAddr("192.0.0.8")
}

// DiscardPort is the target port of a Service that is forwarded directly and has no node ports. Nodes
// refuse it, so the hub's own cluster may use it on the hub's hosts.
const DiscardPort = 9
