package translate

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// targetSource is the origin of a LoadBalancer's targets. It determines the advice in messages.
type targetSource int

const (
	fromTargetGroups targetSource = iota
	fromNodes
	// fromEndpoints means that the targets are a Service's Pods or another load balancer's addresses.
	fromEndpoints
)

func targetSourceOf(l *clusterv1.LoadBalancer) targetSource {
	if v1alpha1.OriginOf(l).Kind != v1alpha1.OriginService || l.Spec.Selector == nil {
		return fromTargetGroups
	}
	if l.Spec.Selector.MatchLabels[v1alpha1.LabelTargets] == v1alpha1.TargetsNodes {
		return fromNodes
	}
	return fromEndpoints
}

// ForService reports whether an agent created l for a tenant's Service.
func ForService(l *clusterv1.LoadBalancer) bool { return targetSourceOf(l) != fromTargetGroups }

// NoTargets explains why l has no target and how to add one. The message mentions only objects that
// the user can see, such as a tenant's Nodes and Pods.
func NoTargets(l *clusterv1.LoadBalancer) string {
	switch targetSourceOf(l) {
	case fromNodes:
		return "no Node is a target, so connections are refused. " +
			"Remove the label node.kubernetes.io/exclude-from-external-load-balancers (kubeadm sets it on control plane nodes) or the annotation " +
			clusterv1.DisabledAnnotation + " from a Node, or add a Node. If Pod IPs are routable, you can instead annotate the Service with fairlead.dev/target-type=Pod."
	case fromEndpoints:
		return "the Service has no ready Pod, so connections are refused. Check the Service's selector, the readiness of its Pods, and that they define its targetPort."
	}
	return "no TargetGroup that matches the selector has a serving target, so connections are refused. " +
		"Add a target, label another TargetGroup to match spec.selector, or correct the selector."
}

// MatchesFamily reports whether a target address is in an IP family. A DNS name matches both.
func MatchesFamily(address string, f clusterv1.IPFamily) bool {
	a, err := netip.ParseAddr(address)
	return err != nil || a.Unmap().Is4() == (f == clusterv1.IPv4)
}

// ServesFamily reports whether g has a serving target with an address in an IP family.
func ServesFamily(g *v1alpha1.TargetGroup, f clusterv1.IPFamily) bool {
	for i := range g.Spec.Targets {
		if !g.IsDraining(i) && slices.ContainsFunc(g.Spec.Targets[i].Addresses, func(a string) bool { return MatchesFamily(a, f) }) {
			return true
		}
	}
	return false
}

// TrafficFix returns advice for the user when a proxy reports that traffic cannot reach the targets
// of l.
func TrafficFix(l *clusterv1.LoadBalancer, reason string) string {
	switch source := targetSourceOf(l); {
	case reason == clusterv1.ReasonForwardingBlocked:
		return "The hub administrator must allow forwarded connections in the proxy host's firewall, for example with `iptables -I FORWARD -m connmark --mark 0x1b000000/0xff000000 -j ACCEPT`, " +
			"or with `ct mark and 0xff000000 == 0x1b000000 accept` in the nftables forward chain."
	case reason == clusterv1.ReasonForwardingDisabled:
		return "The hub administrator must set the sysctl net.ipv4.ip_forward or net.ipv6.conf.all.forwarding to 1 on the proxy host."
	case reason == clusterv1.ReasonNotAnnounced:
		return "The hub administrator finds the fix with `kubectl fairlead explain proxy`."
	case reason == clusterv1.ReasonDuplicateAddress:
		return "Stop the previous load balancer if it still announces the address, or ask the hub administrator to remove the address from the other host or from the pool."
	case reason == clusterv1.ReasonConnectionLimitReached:
		return "Close idle connections, or ask the hub administrator to raise the connection quota or add proxy capacity."
	case reason == clusterv1.ReasonSourcePortsExhausted:
		return "Each target port takes 64,512 connections from one proxy. Add Nodes or Pods as targets, or lower the idle timeout."
	case reason == clusterv1.ReasonNoReturnPath && l.Spec.Forwarding == clusterv1.ForwardingDirect:
		return directForwardingFix(source)
	case reason == clusterv1.ReasonNoReturnPath:
		return "With sourceIP: Preserve, targets must route replies through the proxy. Add that route, or use a class with sourceIP: Masquerade."
	case source == fromTargetGroups:
		return "Check that the targets are running and that no firewall blocks the proxy."
	case source == fromEndpoints:
		return "Check that the Service's Pods listen on its targetPort, that the proxy has a route to the target addresses, and that no NetworkPolicy or firewall blocks the proxy."
	case reason == clusterv1.ReasonTargetsUnreachable:
		return "Check that the Service has ready Pods that listen on its targetPort, and that no firewall or NetworkPolicy blocks the node port."
	case l.Spec.HealthCheck != nil:
		return "With externalTrafficPolicy: Local, only Nodes with a ready Pod of the Service pass the health check. Check the Pods, and that no firewall blocks the health check port."
	}
	return "Check that the Nodes and kube-proxy are running, that the Service has ready Pods, and that no firewall blocks the health check port."
}

func directForwardingFix(source targetSource) string {
	if source == fromTargetGroups {
		return "With direct forwarding, targets must be on a subnet of the proxies, accept the load balancer's address, " +
			"and be allowed to send from it. Fix the targets or the network, or set spec.forwarding to NAT."
	}
	return "With direct forwarding, Nodes must be on a subnet of the proxies, run kube-proxy or a replacement, " +
		"and be allowed to send from the Service's address. Fix the Nodes or the network, or use the PROXY protocol " +
		"(annotation " + v1alpha1.AnnotationProxyProtocol + ")."
}
