package nftables

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/lb"
)

const (
	// sourcePorts is the number of ports, 1024 to 65535, from which the kernel masquerades connections.
	sourcePorts = 64512
	// exhaustedSourcePorts is the usage at which new connections begin to fail, because the kernel tries
	// only a limited number of ports for each.
	exhaustedSourcePorts = sourcePorts * 9 / 10
)

// targetPath identifies the masqueraded connections that compete for the same source ports.
type targetPath struct {
	protocol byte
	source   netip.Addr
	target   netip.AddrPort
}

// sourcePortCounter counts the source ports that conntrack entries use.
type sourcePortCounter map[targetPath]*pathUsage

type pathUsage struct {
	ports int
	// marks identifies the slot tables whose connections take the path.
	marks map[mark]bool
}

// add counts an entry. The entry of a closed connection keeps its port until it expires.
func (c sourcePortCounter) add(f *flow) {
	source := f.replyDestination.Addr()
	if source == f.client.Addr() {
		return // The connection is not masqueraded.
	}

	path := targetPath{protocol: f.protocol, source: source, target: f.replySource}
	if c[path] == nil {
		c[path] = &pathUsage{marks: map[mark]bool{}}
	}
	c[path].ports++
	c[path].marks[f.mark.withoutState()] = true
}

// sourcePortUsage holds the number of source ports in use toward the busiest target port of each slot
// table and each tenant.
type sourcePortUsage struct {
	byMark   map[mark]int
	byTenant map[lb.TenantID]int
}

func (c sourcePortCounter) usage(tenants map[mark]lb.TenantID) *sourcePortUsage {
	u := &sourcePortUsage{byMark: map[mark]int{}, byTenant: map[lb.TenantID]int{}}
	for _, path := range c {
		for m := range path.marks {
			u.byMark[m] = max(u.byMark[m], path.ports)
			if tenant, known := tenants[m]; known {
				u.byTenant[tenant] = max(u.byTenant[tenant], path.ports)
			}
		}
	}
	return u
}
