package lb

import (
	"maps"
	"net/netip"
	"slices"
)

// LocalAddresses holds the addresses that a host delivers to itself. It is immutable.
type LocalAddresses struct {
	// IPs holds single addresses. The value is false for those on the interfaces to which proxies add
	// addresses, such as lo.
	IPs    map[netip.Addr]bool
	Ranges []netip.Prefix
	// NodeIPs lists the addresses that receive the node ports of external load balancers.
	NodeIPs []netip.Addr
	// EBPFServices is true if the network plugin takes the packets for Service addresses before netfilter
	// sees them, and serves node ports without netfilter.
	EBPFServices bool
}

// Contains reports whether a is a local address.
func (l LocalAddresses) Contains(a netip.Addr) bool {
	_, ok := l.IPs[a]
	return ok || slices.ContainsFunc(l.Ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// Equal reports whether l and o have the same contents.
func (l LocalAddresses) Equal(o LocalAddresses) bool {
	return maps.Equal(l.IPs, o.IPs) && slices.Equal(l.Ranges, o.Ranges) && l.EBPFServices == o.EBPFServices &&
		slices.Equal(l.NodeIPs, o.NodeIPs)
}
