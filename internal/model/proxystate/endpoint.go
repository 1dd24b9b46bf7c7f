package proxystate

import "net/netip"

// EndpointAddress returns the address at which an external load balancer reaches the proxy, if there is one.
func (p *Proxy) EndpointAddress(ipv6 bool) (netip.Addr, bool) {
	if !p.OnHubNode || p.OutOfService {
		return netip.Addr{}, false
	}
	for _, address := range p.Addresses {
		if address.Is6() == ipv6 && address.IsGlobalUnicast() {
			return address, true
		}
	}
	return netip.Addr{}, false
}

// WhyNoEndpoint explains why an external load balancer can use no proxy of a pool, or returns "". Expired
// Leases do not count, because proxies serve without the hub.
func WhyNoEndpoint(pool []*Proxy, ipv6 bool) string {
	cause := "no proxy runs on a Node of the hub with an address of this IP family; ask the hub administrator to start one"
	for _, p := range pool {
		if _, ok := p.EndpointAddress(ipv6); !ok {
			continue
		}
		if !p.NodeExcluded {
			return ""
		}
		cause = "the Nodes of all proxies have the label node.kubernetes.io/exclude-from-external-load-balancers; " +
			"ask the hub administrator to remove it"
	}
	return cause
}
