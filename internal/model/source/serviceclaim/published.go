package serviceclaim

import (
	"net/netip"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
)

// PublishedIngress returns the addresses that are currently published on s.
func PublishedIngress(s *v1.Service, at PublishMode) []v1.LoadBalancerIngress {
	if at == InStatus {
		return s.Status.LoadBalancer.Ingress
	}
	var out []v1.LoadBalancerIngress
	for _, text := range commalist.Split(s.Annotations[v1alpha1.AnnotationPublishedAddresses]) {
		if _, err := netip.ParseAddr(text); err != nil {
			out = append(out, v1.LoadBalancerIngress{Hostname: text})
		} else {
			out = append(out, v1.LoadBalancerIngress{IP: text})
		}
	}
	return out
}

// PublishedIPs returns the valid IP addresses of PublishedIngress in canonical form.
func PublishedIPs(s *v1.Service, at PublishMode) (out []string) {
	for _, i := range PublishedIngress(s, at) {
		if a, err := netip.ParseAddr(i.IP); err == nil && a.Zone() == "" {
			out = append(out, a.Unmap().String())
		}
	}
	return out
}
