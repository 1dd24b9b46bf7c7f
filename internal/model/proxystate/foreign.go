package proxystate

import (
	"maps"
	"net/netip"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"
)

// HostsAndGateways returns the addresses of the proxies' hosts and of their gateways, in order. The manager
// keeps the allocator from giving them to a LoadBalancer if an AddressPool includes them.
func HostsAndGateways(proxies []*Proxy) (addresses []netip.Addr) {
	for _, p := range proxies {
		addresses = append(addresses, p.Addresses...)
		addresses = append(addresses, p.Gateways...)
		for _, l := range p.Links {
			addresses = append(addresses, l.Addr())
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses)
}

// ForeignAddresses returns the allocated addresses that no proxy of a pool has served because other hosts
// answer ARP or NDP for them. The manager may give their LoadBalancers another address. Every proxy that could
// announce an address must report it, because a silent one may be the host that the others hear.
func ForeignAddresses(pool []*Proxy) sets.Set[netip.Addr] {
	foreign := sets.New[netip.Addr]()
	for _, p := range pool {
		for a := range p.Foreign {
			if p.confirmsForeign(a) {
				foreign.Insert(a)
			}
		}
	}

	for a := range foreign {
		if slices.ContainsFunc(pool, func(p *Proxy) bool { return p.mayAnnounce(a) && !p.confirmsForeign(a) }) {
			foreign.Delete(a)
		}
	}
	return foreign
}

// UniqueAddresses returns the addresses of control planes for which a serving proxy of a pool has found no other
// host. One proxy is enough, because its probes reach the whole subnet.
func UniqueAddresses(pool []*Proxy) sets.Set[netip.Addr] {
	unique := sets.New[netip.Addr]()
	for _, p := range pool {
		if p.Serving() {
			maps.Copy(unique, p.Unique)
		}
	}
	return unique
}

func (p *Proxy) confirmsForeign(a netip.Addr) bool {
	return p.Serving() && p.Renewed && p.Foreign.Has(a)
}

// mayAnnounce reports false only if the proxy is known not to answer ARP or NDP requests for an address.
func (p *Proxy) mayAnnounce(a netip.Addr) bool {
	if p.OutOfService {
		return false
	}
	contains := func(l netip.Prefix) bool { return l.Contains(a) }
	isFallback := func(s Subnet) bool { return s.Fallback && s.Prefix.Addr().Is4() == a.Is4() }
	return len(p.Links) == 0 || slices.ContainsFunc(p.Links, contains) || slices.ContainsFunc(p.Subnets, isFallback)
}
