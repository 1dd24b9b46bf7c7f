package addresspool

import (
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ipam"
	"fairlead.dev/fairlead/internal/kube"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Convert converts an AddressPool to an ipam.Pool. If the spec is invalid, Unusable holds the
// reason.
func Convert(p *v1alpha1.AddressPool) ipam.Pool {
	out := ipam.Pool{
		Name: p.Name, Created: p.CreationTimestamp.Time, Share: ipam.ShareNamespace, PerTenant: ipam.Unbounded,
		Requestable: p.Spec.Requestable, Restoring: p.Spec.Restoring, IgnoreSilent: p.Spec.OnSilentProxy == kube.SilentRelease, Unusable: unusable(p),
	}
	if p.Spec.Granularity == v1alpha1.GranularityPort {
		out.ByPort, out.Share = true, ipam.ShareAny
	}
	if h := p.Spec.ProxyHosts; h != nil {
		var err error
		out.ByPort, out.Share, out.Hosts = true, ipam.ShareAny, h.Pool
		if out.HostPorts, err = ipam.ParsePortRange(h.Ports); err != nil {
			out.Unusable = fmt.Sprintf("invalid spec.proxyHosts: %v.", err)
		}
	}
	if p.Spec.Share != "" && !out.ByPort {
		out.Share = ipam.Share(p.Spec.Share)
	}
	if n := p.Spec.PerTenant; n != nil {
		out.PerTenant = int(*n)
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
	}
	if u := p.Spec.Use; u != nil {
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
	return ""
}
