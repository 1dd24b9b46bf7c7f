package envoy

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Browsers reuse a connection for all hosts that its certificate covers, and not all of them retry after
// status 421. The hosts of one tenant therefore share a route table, which also serves the clients without
// SNI. Its name depends on neither the hosts nor their certificates, so a change to one host does not drain
// or misdirect other connections. Each host's rules are in only one table.

// sharedTableName cannot be the name of a host's own table, because hostnames have no underscore.
func (l *listener) sharedTableName(tenant lb.TenantID) string {
	return listenerName(l.source) + "/_" + string(tenant)
}

// sharedTables returns one route table for each tenant whose TLS hosts share connections (SharesConnections).
// Browsers reuse a connection for all hosts that its certificate covers, and not all of them retry after status
// 421. A connection to one of these hosts must therefore reach the tenant's others too, but no host outside
// that set.
func (l *listener) sharedTables(chains hostChains, withoutSNI *filterChain, header []byte) (tables []*resource) {
	var tenants []lb.TenantID
	hosts := map[lb.TenantID][]*lb.Host{}
	patterns := map[string]lb.TenantID{}
	for _, h := range l.source.Hosts {
		if !h.SharesConnections {
			continue
		}
		hasChain := chains[h] != nil || withoutSNI != nil && withoutSNI.tenant == h.Tenant
		if _, listed := hosts[h.Tenant]; !listed && hasChain {
			tenants = append(tenants, h.Tenant)
			hosts[h.Tenant] = nil
		}
		if h.Name == "" || lb.IsWildcard(h.Name) {
			patterns[h.Name] = h.Tenant
		}
	}

	for _, h := range l.source.Hosts {
		for _, tenant := range tablesNaming(h, patterns) {
			hosts[tenant] = append(hosts[tenant], h)
		}
	}

	for _, tenant := range tenants {
		serves := func(h *lb.Host) bool { return h.SharesConnections && h.Tenant == tenant }
		hasDefaultHost := hosts[tenant][0].Name == ""
		virtualHosts := l.virtualHostsFor(hosts[tenant], serves, !hasDefaultHost)
		tables = append(tables, table(l.sharedTableName(tenant), header, virtualHosts))
	}
	return tables
}

// tablesNaming returns the tenants whose shared TLS route table needs an entry for h. That is h's own tenant if
// h shares connections, and each tenant with a wildcard or default host that covers h's name, which would
// otherwise serve h's requests. patterns maps the names of those wildcard and default hosts to their tenants.
func tablesNaming(h *lb.Host, patterns map[string]lb.TenantID) (tenants []lb.TenantID) {
	if h.SharesConnections {
		tenants = append(tenants, h.Tenant)
	}
	if len(patterns) == 0 {
		return tenants
	}

	for _, pattern := range lb.HostPatterns(h.Name) {
		if tenant, ok := patterns[pattern]; ok && !slices.Contains(tenants, tenant) {
			tenants = append(tenants, tenant)
		}
	}
	return tenants
}
