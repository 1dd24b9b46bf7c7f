package translate

import (
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

const forwardingField = "spec.forwarding"

// RequestsDirect reports whether l asks for direct forwarding, or for a probe of it.
func RequestsDirect(l *clusterv1.LoadBalancer) bool {
	return l.Spec.Forwarding == clusterv1.ForwardingDirect || l.Spec.Forwarding == clusterv1.ForwardingProbeDirect
}

// allowsDirect reports whether the LoadBalancers of a class may be forwarded directly.
func allowsDirect(class *v1alpha1.LoadBalancerClass) bool {
	p := class.Spec.Proxy
	return p != nil && (p.SourceIP == "" || p.SourceIP == v1alpha1.SourceIPDirect)
}

// isDirectPort reports whether a port of l can be forwarded without changing its packets.
func isDirectPort(l *clusterv1.LoadBalancer, p clusterv1.Port) bool {
	return protocol(p) != lb.SCTP && httpMode(p) == "" && len(p.Backends) == 0 && PortProxyProtocol(l, p) == 0
}

// DirectObstacle returns why no port of l can be forwarded directly on any network, or "". class may
// be nil.
func DirectObstacle(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) string {
	ports := Ports(l)
	switch {
	case BackendOf(l, class).Delegated:
		return "direct forwarding needs a class that uses Fairlead's proxies; use another class"
	case class != nil && !allowsDirect(class):
		return "the load balancer class does not allow direct forwarding; use another class, or ask the hub administrator to change its sourceIP"
	case len(ports) > 0 && !slices.ContainsFunc(ports, func(p clusterv1.Port) bool { return isDirectPort(l, p) }):
		return "direct forwarding needs a TCP or UDP port without the PROXY protocol, weighted backends or an HTTP mode; add such a port, or use NAT"
	}
	return ""
}

// validateForwarding reports a request for direct forwarding that has no effect. The result of a
// probe is not a problem, so it appears only in the DirectForwarding condition.
func (f *validator) validateForwarding(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) {
	switch mode := l.Spec.Forwarding; mode {
	case "", clusterv1.ForwardingNAT, clusterv1.ForwardingProbeDirect:
	case clusterv1.ForwardingDirect:
		if obstacle := DirectObstacle(l, class); obstacle != "" {
			f.degrade(forwardingField, clusterv1.ReasonNotSupported, "%s", obstacle)
		}
	default:
		f.degrade(forwardingField, clusterv1.ReasonInvalid, "unknown value %q, so NAT is used; use NAT, ProbeDirect or Direct", mode)
	}
}

// forwarding chooses NAT or direct forwarding for the frontend of port p on socket g. An address of the
// proxy's host, or one that differs from the address that clients connect to, always gets NAT.
// ForwardProbeDirect means NAT while the data plane tests whether direct forwarding would work.
func (in *inputs) forwarding(p clusterv1.Port, g allocatedSocket) lb.Forwarding {
	l := in.object
	switch {
	case !RequestsDirect(l) || !allowsDirect(in.class) || !isDirectPort(l, p) || g.onHost || g.translated:
		return lb.ForwardNAT
	case l.Spec.Forwarding == clusterv1.ForwardingDirect:
		return lb.ForwardDirect
	case in.class.Spec.Proxy.SourceIP == v1alpha1.SourceIPDirect:
		return lb.ForwardNAT // The hub administrator vouches for the network, so nothing is probed.
	}
	return lb.ForwardProbeDirect
}

// exposesHostPort reports whether directly forwarded packets of f could arrive at a host's own port
// instead of at the Service. The caller then switches f to NAT, and reports hostPortProblem. hosts
// holds the targets of p that are this proxy's host or belong to the hub's control plane.
//
// Direct forwarding keeps the frontend's address and port. A host that has this address, for
// example because the proxy added it, treats the packets as its own. A tenant could therefore
// choose port 22 to reach the host's SSH daemon.
func (b *Builder) exposesHostPort(n *namespace, f *lb.Frontend, p *lb.Pool, hosts []netip.Addr) bool {
	if f.Forwarding == lb.ForwardNAT || len(hosts) == 0 {
		return false
	}

	assigns := func(other *lb.Frontend) bool {
		return other.ID.Address == f.ID.Address && (other.AssignAddress || other.ProxyProtocol != 0)
	}
	isAdded := slices.ContainsFunc(n.snapshot.Frontends, assigns) || slices.ContainsFunc(n.snapshot.HTTPFrontends, assigns)
	if n.isHubCluster() {
		// The hosts are Nodes of the Service's own cluster. On an added address, the data plane
		// passes the packets to the Service's node port, so they reach no daemon. DiscardPort means
		// that the Service has no node port. The host would then refuse the packets, so f needs NAT.
		return isAdded && p.Port == lb.DiscardPort
	}
	hostHasAddress := isAdded || b.targetRules.local.Contains(f.ID.Address)
	return hostHasAddress && !b.isHostPortAllowed(n.tenant != nil, f.ID.Protocol, f.ID.Port, hosts)
}

// isHubCluster reports whether n belongs to the Tenant of the hub's own cluster, which may use the
// hub's Nodes as targets.
func (n *namespace) isHubCluster() bool { return n.tenant != nil && n.tenant.Spec.AllowHubNodes }

// natFrontend returns f without direct forwarding. It reuses an equal frontend from the sorted list previous.
func natFrontend(f *lb.Frontend, previous []*lb.Frontend) *lb.Frontend {
	next := *f
	next.Forwarding = lb.ForwardNAT
	return reuseFrontend(&next, previous)
}

// reuseFrontend returns the frontend in the sorted list previous that equals f, or else f.
func reuseFrontend(f *lb.Frontend, previous []*lb.Frontend) *lb.Frontend {
	i, found := slices.BinarySearchFunc(previous, f, func(a, b *lb.Frontend) int { return a.ID.Compare(b.ID) })
	if found && previous[i].Equal(f) {
		return previous[i]
	}
	return f
}

// hostPortProblem explains to the user why frontend f uses NAT instead of direct forwarding: one of its targets is a
// proxy's host, where unchanged packets could reach a daemon that listens on the same port.
func (b *Builder) hostPortProblem(n *namespace, object lb.ObjectRef, f *lb.Frontend) lb.Problem {
	cause := fmt.Sprintf("a target is a load balancer host, whose own port %d could be reached by direct forwarding; ", f.ID.Port)
	// Without node ports, NAT needs the agent to select Pod targets, which it does for this reason.
	p := lb.Problem{Object: object, Field: forwardingField, Effect: lb.Degraded, Reason: clusterv1.ReasonDirectForwardingBlocked}
	switch {
	case !n.isHubCluster():
		p.Reason = clusterv1.ReasonDirectForwardingUnavailable
		p.Message = cause + "ask the hub administrator to add the port to the proxy's --host-target-ports"
	case b.targetRules.local.EBPFServices:
		p.Message = causeEBPFServices
	default:
		p.Message = cause + "set the Service's spec.allocateLoadBalancerNodePorts to true"
	}
	return p
}
