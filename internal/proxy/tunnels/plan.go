package tunnels

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// plan is what the hub asks of one proxy. It is immutable.
type plan struct {
	// enabled is true if a class of the pool has tunnels.
	enabled    bool
	aliasRange netip.Prefix
	// address is invalid until the manager has assigned one.
	address netip.Addr
	// publishedNext is the proxy's next key as agents see it.
	publishedNext string
	tenants       []tunnel.Tenant
	// refused holds the namespaces of the Tenants that have a tunnel, but must not connect.
	refused []string
}

// newPlan returns the tunnels that a proxy should serve: one for each Tenant that has a tunnel and may use
// the pool, oldest first.
func newPlan(proxy, pool string, classes map[string]*v1alpha1.LoadBalancerClass, tenants map[string]*v1alpha1.Tenant) *plan {
	p := &plan{}
	byPool := tenancy.ClassesByPool(maps.Values(classes))
	for _, name := range slices.Sorted(slices.Values(byPool[pool])) {
		if status := classes[name].Status.Tunnel; status != nil {
			p.addClass(proxy, status)
		}
	}
	if !p.enabled {
		return p
	}

	owners := tenancy.TenantsByNamespace(maps.Values(tenants))
	for _, t := range slices.SortedFunc(maps.Values(owners), tenancy.CompareAge[*v1alpha1.Tenant]) {
		// A terminating Tenant is served while its load balancers block the deletion.
		if t.Status.Tunnel != nil && byPool.Allows(t, pool) {
			p.addTenant(t)
		}
	}
	return p
}

// addClass enables the tunnels, and copies this proxy's address and published key from the status of a class,
// if the manager has listed the proxy there.
func (p *plan) addClass(proxy string, status *v1alpha1.ClassTunnel) {
	p.enabled = true
	i := slices.IndexFunc(status.Proxies, func(peer v1alpha1.TunnelPeer) bool { return peer.Name == proxy })
	if i < 0 {
		return
	}

	self := status.Proxies[i]
	aliasRange, rangeErr := netip.ParsePrefix(status.AliasRange)
	address, addressErr := netip.ParseAddr(self.Address)
	if rangeErr != nil || addressErr != nil {
		return
	}
	p.aliasRange, p.address = aliasRange, address
	if self.Keys != nil {
		p.publishedNext = self.Keys.Next
	}
}

// addTenant admits the current and next keys of a Tenant's connectors. It refuses a Tenant that is suspended
// or has no valid block of aliases.
func (p *plan) addTenant(t *v1alpha1.Tenant) {
	block, err := netip.ParsePrefix(t.Status.Tunnel.AliasCIDR)
	if err != nil || t.Spec.Suspend {
		p.refused = append(p.refused, t.NamespaceName())
		return
	}

	tenant := tunnel.Tenant{Namespace: t.NamespaceName(), Block: block}
	for _, connector := range t.Status.Tunnel.Connectors {
		lane := connector.Ordinal
		for _, text := range []string{connector.Keys.Current, connector.Keys.Next} {
			key, err := wgtypes.ParseKey(text)
			if err == nil && lane >= 0 && lane < tunneladdr.Lanes {
				tenant.Keys[lane] = append(tenant.Keys[lane], key)
			}
		}
	}
	p.tenants = append(p.tenants, tenant)
}
