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
	if v1alpha1.NamesNodes(l.Spec.Selector.MatchLabels) {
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
			"Remove the label node.kubernetes.io/exclude-from-external-load-balancers (kubeadm sets it on control plane nodes) " +
			"or the annotation " + clusterv1.DisabledAnnotation + " from a Node."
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

// PodsFix is the next step when a proxy cannot reach Pods.
const PodsFix = "Check that ready Pods listen on the targetPort, and that no NetworkPolicy or firewall blocks the proxy's host"

// FailingPodsFix is the next step when only some Pods of a route fail. A proxy also ejects Pods that it can reach.
const FailingPodsFix = "Check the Pods' logs and targetPort, and that no NetworkPolicy or firewall blocks the proxy's host"

const networkFix = "Check NetworkPolicies, firewalls and return routes between the client and the target."

// TrafficFix returns the next step when a proxy reports that traffic cannot reach the targets of l. It
// is one short sentence, because it follows the cause in a condition. The explain command has the rest.
func TrafficFix(l *clusterv1.LoadBalancer, reason string) string {
	switch source := targetSourceOf(l); {
	case reason == clusterv1.ReasonAllClientsBlocked:
		return "Otherwise, remove the source ranges."
	case reason == clusterv1.ReasonForwardingBlocked:
		return "Check the targets' NetworkPolicies, then ask the hub administrator to check the proxy host's firewall."
	case reason == clusterv1.ReasonConnectionsBlocked:
		return "Check that NetworkPolicies and firewalls admit clients from outside the cluster to the target port."
	case reason == clusterv1.ReasonForwardingDisabled:
		return "The hub administrator must set the sysctl net.ipv4.ip_forward or net.ipv6.conf.all.forwarding to 1 on the proxy host."
	case reason == clusterv1.ReasonNotAnnounced:
		return "The hub administrator finds the fix with `kubectl fairlead explain proxy`."
	case reason == clusterv1.ReasonDuplicateAddress && l.Spec.Role == clusterv1.RoleControlPlane:
		return "To take the address over, stop kube-vip or keepalived on all hosts, or replace their Machines."
	case reason == clusterv1.ReasonDuplicateAddress:
		return "Stop the previous load balancer, or ask the hub administrator to remove the address from the other host."
	case reason == clusterv1.ReasonConnectionLimitReached:
		return "Close idle connections, or ask an administrator to raise the limit or add capacity."
	case reason == clusterv1.ReasonSourcePortsExhausted:
		return "Add Nodes or Pods as targets, or lower the idle timeout."
	case (reason == clusterv1.ReasonNoReturnPath || reason == clusterv1.ReasonConnectionsFailing) &&
		l.Spec.Forwarding == clusterv1.ForwardingDirect:
		return directForwardingFix(source)
	case reason == clusterv1.ReasonNoReturnPath:
		return "Route the targets' replies through the proxy, or use a class with sourceIP: Masquerade."
	case reason == clusterv1.ReasonConnectionsFailing:
		return networkFix
	case source == fromTargetGroups:
		return "Check that the targets are running and that no NetworkPolicy or firewall blocks the proxy."
	case source == fromEndpoints:
		return PodsFix + "."
	case reason == clusterv1.ReasonTargetsUnreachable:
		return "Check that the Service has ready Pods on its targetPort, and that no NetworkPolicy or firewall blocks the node port."
	case l.Spec.HealthCheck != nil:
		return "Check that the Service has ready Pods, and that no firewall blocks the health check port."
	}
	return "Check that the Nodes and kube-proxy are running, and that no NetworkPolicy or firewall blocks the health check port."
}

// BackendConnectionsFix returns the next step when many connections to a Route's backends fail. A proxy
// counts a failed TLS handshake as a failed connection.
func BackendConnectionsFix(backends []v1alpha1.RouteBackend) string {
	switch {
	case slices.ContainsFunc(backends, func(b v1alpha1.RouteBackend) bool { return b.TLS != nil }):
		return "Check that the backend's certificate is valid for the name and CA in its BackendTLSPolicy or Ingress, " +
			"then NetworkPolicies and firewalls."
	case slices.ContainsFunc(backends, func(b v1alpha1.RouteBackend) bool { return usesTLS(b.Protocol) }):
		return "Check that the backend's port serves TLS, then NetworkPolicies and firewalls."
	}
	return networkFix
}

func directForwardingFix(source targetSource) string {
	if source == fromTargetGroups {
		return "Check the targets' return routes and rp_filter, or set spec.forwarding to NAT."
	}
	return "Check NetworkPolicies, return routes and rp_filter, or set the annotation " + v1alpha1.AnnotationForwarding + " to NAT."
}
