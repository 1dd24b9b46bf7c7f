package translate

import (
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// The ports of the kubelet's API. Tenants cannot use them on any address, because only the control
// plane nodes of the hub are known.
const (
	kubeletPort         = 10250
	kubeletReadOnlyPort = 10255
)

// reachesKubelet reports whether a pool sends traffic or health checks to a port of the kubelet.
func reachesKubelet(p *lb.Pool, protocol lb.Protocol) bool {
	isKubelet := func(port uint16) bool { return port == kubeletPort || port == kubeletReadOnlyPort }
	return protocol == lb.TCP && isKubelet(p.Port) || isKubelet(p.Check.Port)
}

// hubControlPlaneOf returns the addresses of the hub's API servers within a Tenant's ranges.
func hubControlPlaneOf(t *v1alpha1.Tenant) []netip.Addr {
	return parseAddrs(t.Status.HubControlPlaneAddresses)
}

// isHubControlPlane reports whether a is one of the hub's API servers. It is false in a namespace
// without a Tenant, where a LoadBalancer may be the endpoint of the hub itself.
func (b *Builder) isHubControlPlane(namespace string, a netip.Addr) bool {
	n := b.namespaces[namespace]
	return n != nil && n.tenant != nil && slices.Contains(hubControlPlaneOf(n.tenant), a)
}
