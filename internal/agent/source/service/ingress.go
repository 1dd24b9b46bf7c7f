package service

import (
	"cmp"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
	utilnet "k8s.io/utils/net"
)

// FormatAddresses joins the IP addresses or hostnames in ingress with commas, for the Service's
// published-addresses annotation.
func FormatAddresses(ingress []v1.LoadBalancerIngress) string {
	var out []string
	for _, i := range ingress {
		out = append(out, cmp.Or(i.IP, i.Hostname))
	}
	return strings.Join(out, ",")
}

// Ingress returns the addresses to publish on s. Addresses are published once the LoadBalancer's
// current generation is Programmed, and stay until they are replaced or lost. Published addresses
// keep their order because clients may use the first. New ones follow in the order of
// spec.ipFamilies. If the publish mode is InStatus, each entry also lists the ports and their
// errors.
func Ingress(s *v1.Service, at serviceclaim.PublishMode, problems []servicespec.Problem, l *clusterv1.LoadBalancer) []v1.LoadBalancerIngress {
	if l != nil && lacksInternalClass(problems) {
		return nil // The addresses of l may be public.
	}
	shown := serviceclaim.PublishedIngress(s, at)
	var out []v1.LoadBalancerIngress
	if l != nil && isPublishable(l) {
		for _, a := range l.Status.Addresses {
			out = append(out, entry(a, at))
		}
		slices.SortStableFunc(out, func(a, b v1.LoadBalancerIngress) int {
			return cmp.Compare(ingressRank(s, shown, a), ingressRank(s, shown, b))
		})
	}
	if len(out) == 0 {
		out = slices.DeleteFunc(slices.Clone(shown), func(i v1.LoadBalancerIngress) bool { return lostAddress(l, cmp.Or(i.IP, i.Hostname)) })
	}
	if at == serviceclaim.InAnnotation {
		return out
	}
	var ports []v1.PortStatus
	for _, p := range s.Spec.Ports {
		status := v1.PortStatus{Port: p.Port, Protocol: p.Protocol}
		if x := portProblem(p, problems, l); x != nil {
			status.Error = &x.Reason
		}
		ports = append(ports, status)
	}
	for i := range out {
		out[i].Ports = ports
	}
	return out
}

// isPublishable reports whether l serves its addresses, and their ipMode is decided.
func isPublishable(l *clusterv1.LoadBalancer) bool {
	return l.DeletionTimestamp == nil && Programmed(l) && l.Spec.Forwarding != clusterv1.ForwardingProbeDirect
}

// ingressRank returns a sort key for i. Addresses that the Service already shows come first, and
// the rest are ordered by IP family.
func ingressRank(s *v1.Service, shown []v1.LoadBalancerIngress, i v1.LoadBalancerIngress) int {
	if at := slices.IndexFunc(shown, func(x v1.LoadBalancerIngress) bool { return x.IP == i.IP && x.Hostname == i.Hostname }); at >= 0 {
		return at
	}
	family := v1.IPv4Protocol
	if utilnet.IsIPv6String(i.IP) {
		family = v1.IPv6Protocol
	}
	return len(shown) + max(0, slices.Index(s.Spec.IPFamilies, family))
}

// entry converts an address of a LoadBalancer to an entry for the Service's status.loadBalancer.ingress, or for
// the annotation that replaces it. In the status, an IP address gets ipMode Proxy, so that kube-proxy does not
// intercept its traffic. publishForwarding changes that mode for direct forwarding.
func entry(a clusterv1.LoadBalancerAddress, at serviceclaim.PublishMode) v1.LoadBalancerIngress {
	if a.Type == clusterv1.AddressTypeHostname {
		return v1.LoadBalancerIngress{Hostname: a.Value}
	}
	if at == serviceclaim.InAnnotation {
		return v1.LoadBalancerIngress{IP: a.Value}
	}
	mode := v1.LoadBalancerIPModeProxy
	return v1.LoadBalancerIngress{IP: a.Value, IPMode: &mode}
}
