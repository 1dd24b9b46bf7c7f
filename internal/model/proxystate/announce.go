package proxystate

import (
	"net/netip"
	"slices"
)

// Subnet is a subnet on which proxies answer ARP or NDP requests.
type Subnet struct {
	Prefix netip.Prefix
	// Fallback is true if the subnet also carries the addresses that are in no other one.
	Fallback bool
	// Announcers lists the proxies that share the subnet's addresses.
	Announcers []string
}

// Equal reports whether two Subnets have the same fields.
func (s Subnet) Equal(o Subnet) bool {
	return s.Prefix == o.Prefix && s.Fallback == o.Fallback && slices.Equal(s.Announcers, o.Announcers)
}

// Subnets merges the subnets that a pool's live proxies report. If they disagree, the shortest list of
// announcers wins, because a proxy that has just died still lists itself. The manager uses the result to show
// which proxy answers ARP or NDP for a LoadBalancer's address.
func Subnets(pool []*Proxy) (out []Subnet) {
	for _, p := range pool {
		for _, s := range p.Subnets {
			switch i := slices.IndexFunc(out, func(o Subnet) bool { return o.Prefix == s.Prefix }); {
			case !p.Live || p.OutOfService || len(s.Announcers) == 0:
			case i < 0:
				out = append(out, s)
			case len(s.Announcers) < len(out[i].Announcers):
				out[i] = s
			}
		}
	}
	return out
}

// Announcers returns the proxies that can answer ARP or NDP for an address, or nil if they are unknown. They
// are those of the narrowest subnet that contains it, or else of a fallback subnet. The manager passes them to
// lb.Owner, as the proxies do, to show the announcing proxy in a LoadBalancer's status.
func Announcers(subnets []Subnet, a netip.Addr) (names []string) {
	bits := -1
	for _, s := range subnets {
		if s.Prefix.Contains(a) && s.Prefix.Bits() > bits {
			names, bits = s.Announcers, s.Prefix.Bits()
		} else if names == nil && s.Fallback && s.Prefix.Addr().Is4() == a.Is4() {
			names = s.Announcers
		}
	}
	return names
}

// Yields holds the sorted names of the proxies that leave each address to the others.
type Yields map[netip.Addr][]string

// YieldsOf returns, for each address, the sorted names of the proxies that yield it to their peers because of a
// fault.
func YieldsOf(pool []*Proxy) Yields {
	yields := Yields{}
	for _, p := range pool {
		for _, a := range p.Yielded {
			yields[a] = append(yields[a], p.Name)
			slices.Sort(yields[a])
		}
	}
	return yields
}

// Candidates returns the announcers that do not yield an address.
func (y Yields) Candidates(a netip.Addr, announcers []string) []string {
	return slices.DeleteFunc(slices.Clone(announcers), func(name string) bool { return slices.Contains(y[a], name) })
}

// Changed returns the addresses for which the list of yielding proxies differs from previous. Another proxy
// may now announce such an address.
func (y Yields) Changed(previous Yields) []netip.Addr {
	var changed []netip.Addr
	for a := range y {
		if !slices.Equal(y[a], previous[a]) {
			changed = append(changed, a)
		}
	}
	for a := range previous {
		if y[a] == nil {
			changed = append(changed, a)
		}
	}
	return changed
}
