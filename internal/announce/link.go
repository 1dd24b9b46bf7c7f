package announce

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// macLength is the length of an Ethernet address in bytes.
	macLength = 6
	// maxListedLinks limits the length of a message.
	maxListedLinks = 5
)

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
	// isExtra is true for an address that does not form a subnet for the proxy, such as a /32 or a secondary one.
	isExtra bool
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

// hostLinks owns the list of the host's links, and chooses the link for each VIP.
// Coordinator.mu guards all fields except changed.
type hostLinks struct {
	// changed is true if the next refresh must list the links. The host sets it from another goroutine.
	changed atomic.Bool

	// all are the subnets of the host, and layer2 are those on the ProxyPool's interfaces.
	all, layer2 []link
	// extra holds the extra addresses of the interfaces in all.
	extra []link
	// interfaces is spec.interfaces of the ProxyPool.
	interfaces []string
	// err is the last error from listing the links.
	err error
}

// refresh lists the links if they may have changed. It reports whether it listed them successfully,
// and whether the list differs from the previous one. The caller must then call restrictTo.
func (h *hostLinks) refresh(list func() ([]link, error)) (listed, differs bool) {
	if !h.changed.Swap(false) {
		return false, false
	}

	links, err := list()
	h.err = err
	if err != nil {
		h.changed.Store(true) // Retry in the next call.
		return false, false
	}

	return true, h.set(links)
}

// set stores a result of host.Links, and reports whether it differs from the previous one.
func (h *hostLinks) set(links []link) (differs bool) {
	all := slices.DeleteFunc(slices.Clone(links), func(l link) bool { return l.isExtra })
	var extra []link
	for _, l := range links {
		if l.isExtra && slices.ContainsFunc(all, func(subnet link) bool { return subnet.index == l.index }) {
			extra = append(extra, l)
		}
	}

	differs = !slices.Equal(all, h.all) || !slices.Equal(extra, h.extra)
	h.all, h.extra = all, extra
	return differs
}

// has reports whether the interface with the given index has an address.
func (h *hostLinks) has(a netip.Addr, index int) bool {
	hasAddress := func(l link) bool { return l.index == index && l.address.Addr() == a }
	return slices.ContainsFunc(h.extra, hasAddress) || slices.ContainsFunc(h.all, hasAddress)
}

// restrictTo limits layer 2 announcements to the named interfaces. Without names, all are allowed.
func (h *hostLinks) restrictTo(interfaces []string) {
	h.interfaces = interfaces
	h.layer2 = allowedLinks(h.all, interfaces)
}

// linkFor returns the subnet and interface on which the proxy announces and relays an address, or nil if it
// has none. BGP addresses use the interface toward the routers. Layer 2 addresses use the subnet that
// contains them, or else the first suitable interface that the ProxyPool names.
func (h *hostLinks) linkFor(v VIP, bgpInterface string) *link {
	if v.Mode != lb.AnnounceLayer2 {
		return firstLinkOn(h.all, familyOf(v.Address), bgpInterface)
	}
	if l := linkContaining(h.layer2, v.Address); l != nil {
		return l
	}
	return h.fallback(familyOf(v.Address))
}

// fallback returns the link for layer 2 addresses outside of the host's subnets, or nil.
func (h *hostLinks) fallback(f family) *link {
	return firstLinkOn(h.layer2, f, h.interfaces...)
}

// awaitingAddress returns those of the interfaces that the ProxyPool allows, and that have no IPv4 address.
func (h *hostLinks) awaitingAddress(interfaces []link) []link {
	hasAddress := func(l link) bool { return firstLinkOn(h.all, ipv4, l.name) != nil }
	return slices.DeleteFunc(allowedLinks(interfaces, h.interfaces), hasAddress)
}

// current returns the present state of a link. It returns nil if the link is gone, or if neither
// layer 2 nor BGP may use it.
func (h *hostLinks) current(previous link, bgpInterface string) *link {
	i := slices.IndexFunc(h.all, previous.equalIgnoringCarrier)
	if i < 0 {
		return nil
	}

	l := &h.all[i]
	if slices.Contains(h.layer2, *l) || l.name == bgpInterface {
		return l
	}
	return nil
}

// describeLayer2 names the links for layer 2 announcements, for use in a message.
func (h *hostLinks) describeLayer2() string {
	var descriptions []string
	for _, l := range h.layer2[:min(len(h.layer2), maxListedLinks)] {
		descriptions = append(descriptions, fmt.Sprintf("%s on %s", l.prefix(), l.name))
	}
	list := strings.Join(descriptions, ", ")

	if names := h.interfaces; len(names) > 0 {
		if list == "" {
			list = "none exists or has an address"
		}
		return fmt.Sprintf("the ProxyPool's interfaces %v (%s)", names, list)
	}
	if list == "" {
		list = "no usable interface"
	}
	return fmt.Sprintf("this host (%s)", list)
}

// describe returns the host's addresses for the Proxy status, so that peers recognize the host's MAC addresses.
// The manager does not allocate the own addresses to load balancers. Those are only the first of each interface in
// each subnet, because an administrator may have added the extra ones for load balancers.
func (h *hostLinks) describe() (own, extra []v1alpha1.HostLink) {
	for i, l := range slices.Concat(h.all, h.extra) {
		described := v1alpha1.HostLink{Address: l.address.String(), MAC: l.mac}
		sameSubnet := func(earlier link) bool { return earlier.index == l.index && earlier.prefix() == l.prefix() }
		if l.isExtra || slices.ContainsFunc(h.all[:i], sameSubnet) {
			extra = append(extra, described)
		} else {
			own = append(own, described)
		}
	}
	return own[:min(len(own), v1alpha1.MaxHostLinks)], extra[:min(len(extra), v1alpha1.MaxHostLinks)]
}
