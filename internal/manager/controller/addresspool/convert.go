package addresspool

import (
	"fmt"
	"net/netip"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/ipam"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Convert converts an AddressPool to an ipam.Pool. If the spec is invalid, Unusable holds the
// reason.
func Convert(p *v1alpha1.AddressPool) ipam.Pool {
	out := ipam.Pool{
		Name: p.Name, Created: p.CreationTimestamp.Time, SharingPolicy: ipam.SharingNamespace, MaxPerTenant: ipam.Unlimited,
		Requestable: p.Spec.Requestable, Restoring: p.Spec.Restoring, IgnoreUnreachable: p.Spec.UnreachableProxyPolicy == kube.UnreachableProxyRelease, Unusable: unusable(p),
		TakeOverOnly: p.Spec.TakeOverOnly,
	}
	if p.Spec.Granularity == v1alpha1.GranularityPort {
		out.ByPort, out.SharingPolicy = true, ipam.SharingAny
	}
	if h := p.Spec.ProxyHosts; h != nil {
		var err error
		out.ByPort, out.SharingPolicy, out.Hosts = true, ipam.SharingAny, h.Pool
		if out.HostPorts, err = ipam.ParsePortRange(h.Ports); err != nil {
			out.Unusable = fmt.Sprintf("invalid spec.proxyHosts: %v.", err)
		}
	}
	if p.Spec.SharingPolicy != "" && !out.ByPort {
		out.SharingPolicy = ipam.SharingPolicy(p.Spec.SharingPolicy)
	}
	if n := p.Spec.MaxPerTenant; n != nil {
		out.MaxPerTenant = int(*n)
	}
	for _, s := range p.Spec.Ranges {
		r, err := ipam.ParseRange(s)
		if err == nil && r.First.IsUnspecified() {
			err = fmt.Errorf("range %q: %s is not a valid host address", s, r.First)
		}
		if err != nil {
			out.Unusable = fmt.Sprintf("invalid spec.ranges: %v.", err)
			continue
		}
		out.Ranges = append(out.Ranges, r)
		if strings.Contains(s, "/") && r.First != r.Last {
			out.Subnets = append(out.Subnets, r)
		}
	}
	nat, natErr := ipam.ParseNAT(p.Spec.NAT, out.Ranges)
	if natErr != nil {
		out.Unusable = fmt.Sprintf("invalid spec.nat: %v.", natErr)
	}
	out.NAT = nat
	out.IPAMFamilies = ipamFamilies(p.Spec.IPAM)
	out.ExternalLoadBalancer = p.Spec.ExternalLoadBalancer != nil
	out.OnlyTCP = out.ExternalLoadBalancer && !p.Spec.ExternalLoadBalancer.MixedProtocols
	out.Deleting = p.DeletionTimestamp != nil
	out.Leased = p.Spec.DHCP != nil
	for _, l := range p.Status.Leases {
		if a, err := netip.ParseAddr(l.Address); err == nil {
			out.Ranges = append(out.Ranges, ipam.Range{First: a, Last: a})
		}
	}
	out.ReservedPorts = p.Spec.ReservedPorts
	if u := p.Spec.AllowedConsumers; u != nil {
		var err error
		if u.Tenants != nil {
			if out.Tenants, err = metav1.LabelSelectorAsSelector(u.Tenants); err != nil {
				out.Unusable = fmt.Sprintf("invalid selector in spec.allowedConsumers.tenants: %v.", err)
			}
		}
		if u.NamespaceSelector != nil {
			if out.Namespaces, err = metav1.LabelSelectorAsSelector(u.NamespaceSelector); err != nil {
				out.Unusable = fmt.Sprintf("invalid selector in spec.allowedConsumers.namespaceSelector: %v.", err)
			}
		}
	}
	return out
}

// unusable returns why p cannot allocate new addresses, or "" if it can.
func unusable(p *v1alpha1.AddressPool) string {
	if p.DeletionTimestamp != nil {
		return "the pool is being deleted; use another pool."
	}
	if p.Spec.DHCP != nil {
		return leasesUnusable(p.Status.Leases)
	}
	return ""
}
