package allocator

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// Claims returns the addresses that a proxy reports serving without a matching Address object, as
// happens after a hub restore. It skips malformed entries.
func Claims(p *proxystate.Proxy) []ipam.Claim {
	var out []ipam.Claim
	for namespace, r := range p.Reports {
		out = append(out, claimsIn(p, namespace, r)...)
	}
	return out
}

// claimsIn returns the claims in a proxy's report for one namespace. A claim says that the proxy still serves
// an address for a LoadBalancer, so that the manager can recreate the Address after a hub restore. The report
// for the system namespace can also carry claims of other namespaces, in OrphanedAddressClaims.
func claimsIn(p *proxystate.Proxy, namespace string, r *v1alpha1.ProxyReport) []ipam.Claim {
	var out []ipam.Claim
	add := func(namespace string, s v1alpha1.AddressClaim) {
		key, err := ipam.ParseName(s.Address)
		if err != nil {
			return
		}
		c := ipam.Claim{Proxy: p.Name, ProxyPool: p.Pool, Key: key, Holder: ipam.Holder{Ref: ipam.Ref{Namespace: namespace, Name: s.LoadBalancer}}}
		for _, text := range s.Ports {
			if port, err := ipam.ParsePort(text); err == nil {
				c.Holder.Ports = append(c.Holder.Ports, port)
			}
		}
		c.Holder.Ports = ipam.SortPorts(c.Holder.Ports)
		out = append(out, c)
	}
	for _, s := range r.AddressClaims {
		add(namespace, s)
	}
	if namespace == v1alpha1.SystemNamespace {
		for _, s := range r.OrphanedAddressClaims {
			add(s.Namespace, s.AddressClaim)
		}
	}
	return out
}
