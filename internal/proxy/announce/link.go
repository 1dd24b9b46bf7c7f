package announce

import (
	"net/netip"
	"slices"
)

// macLength is the length of an Ethernet address in bytes.
const macLength = 6

// family is an IP version.
type family int

const (
	ipv4 family = 4
	ipv6 family = 6
)

func familyOf(a netip.Addr) family {
	if a.Is4() {
		return ipv4
	}
	return ipv6
}

// link is a subnet of one of the host's Ethernet interfaces.
type link struct {
	// address is the host's address in the subnet.
	address netip.Prefix
	// index, name and mac identify the interface.
	index     int
	name, mac string
	// up is true if the interface has a carrier.
	up bool
}

func (l link) prefix() netip.Prefix { return l.address.Masked() }

func (l link) family() family { return familyOf(l.address.Addr()) }

func (l link) equalIgnoringCarrier(other link) bool {
	other.up = l.up
	return other == l
}

// allowedLinks returns the links on the named interfaces, or all links if there are no names.
func allowedLinks(links []link, interfaces []string) []link {
	if len(interfaces) == 0 {
		return links
	}

	var allowed []link
	for _, l := range links {
		if slices.Contains(interfaces, l.name) {
			allowed = append(allowed, l)
		}
	}
	return allowed
}

// linkContaining returns the link with the smallest subnet that contains a, or nil.
func linkContaining(links []link, a netip.Addr) *link {
	var best *link
	for i, l := range links {
		if !l.address.Contains(a) {
			continue
		}
		if best == nil || l.address.Bits() > best.address.Bits() {
			best = &links[i]
		}
	}
	return best
}

// firstLinkOn returns the first link of a family on the named interfaces, in their order, or nil.
func firstLinkOn(links []link, f family, interfaces ...string) *link {
	for _, name := range interfaces {
		for i, l := range links {
			if l.name == name && l.family() == f {
				return &links[i]
			}
		}
	}
	return nil
}
