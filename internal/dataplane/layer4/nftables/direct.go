package nftables

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
)

// Package direct forwards the packets that reach a frontend with lb.ForwardDirect from the network. The table of
// this package still gets those of clients on this host, and those whose node is this host.

// markForKubeProxy replaces the mark of a slot table if this host is one of the frontend's nodes. The rules then
// leave the connection to kube-proxy, like those of any other node.
const markForKubeProxy = mark(netfilter.ConntrackMarkKubeProxy)

const chainKubeProxy = "to_kube_proxy"

// directTable returns the name of the table for direct forwarding.
func directTable(table string) string { return table + "_direct" }

// leaveToKubeProxy changes the route of a directly forwarded port when this host is one of its target Nodes.
// The rules then enforce the source ranges, but choose no target, and pass the connection to the local
// kube-proxy. node is this host's address. lb.DiscardPort stands for a Service without node ports.
func (r *route) leaveToKubeProxy(node netip.Addr) {
	r.mark = markForKubeProxy
	r.localNode = node
	r.backends = nil
	r.idle = idleTimeout{}

	// Without a node port, the destination stays. Package hostports refuses it on an added address.
	if r.port == lb.DiscardPort {
		r.localNode, r.port = r.id.Address, r.id.Port
	}
}

func isForKubeProxy() nft.Rule { return nft.ConntrackMark().Is(markKey(markForKubeProxy)...) }

// kubeProxyChain passes a new connection to kube-proxy on this host.
//
// The rules for hostPorts and node ports match every address of the host. If the host has the load balancer's
// address, they would take the connection whenever kube-proxy has no rule for the Service. The other NAT chains
// therefore see the Service's own node port, which kube-proxy treats like the load balancer's address.
func (f *family) kubeProxyChain() nft.Chain {
	c := nft.Chain{Name: chainKubeProxy + f.Suffix}
	c.Add(nft.DestinationIsNotLocal(), nft.Accept())

	socket := nft.Key(f.OriginalDestination(), nft.TransportProtocol(), nft.DestinationPort())
	toNodePort := nft.Join(f.SetDestination(f.localNodes.Lookup(socket)), nft.SetDestinationPort(f.ports.Lookup(socket)))
	for _, p := range ipProtocols { // See translateChain.
		c.Add(f.Match(), nft.IsProtocol(p), toNodePort, nft.Accept())
	}
	c.Add(nft.Drop()) // The port was removed while the packet was being processed.
	return c
}

func (d *Dataplane) releaseDirectDrains() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.canCheckDrift() && d.drains.retainDirect(d.direct.Observe().Closing) {
		d.collectGarbage()
	}
}

var _ dataplane.FlowSharer = (*Dataplane)(nil)

// DisplacedFlows implements dataplane.FlowSharer.
func (d *Dataplane) DisplacedFlows() []dataplane.Flow { return d.direct.DisplacedFlows() }

// DisplacedFlowsChanged implements dataplane.FlowSharer.
func (d *Dataplane) DisplacedFlowsChanged() <-chan struct{} { return d.direct.DisplacedFlowsChanged() }

// LearnFlows implements dataplane.FlowSharer.
func (d *Dataplane) LearnFlows(peer string, flows []dataplane.Flow) error {
	return d.direct.LearnFlows(peer, flows)
}

// PeerLost implements dataplane.FlowSharer.
func (d *Dataplane) PeerLost() { d.direct.PeerLost() }
