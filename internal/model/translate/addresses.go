package translate

import (
	"iter"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/validation"
)

// parseAddresses returns the target's first IP address of each family, IPv4 first. If the target
// has no IP address, name is the target's first DNS name.
func (f *validator) parseAddresses(i int, t *v1alpha1.Target) (addrs []netip.Addr, name string) {
	field := targetField(i, "addresses")
	some := false
	for _, s := range t.Addresses {
		a, err := netip.ParseAddr(s)
		if err != nil {
			switch n, ok := parseHostname(s); {
			case !ok:
				f.degrade(field, clusterv1.ReasonInvalid, "address %q of %s is not an IP address or a DNS name; correct or remove it", s, f.target(t.Name))
			case name == "":
				name = n
			}
			continue
		}
		some = true
		if a.Zone() != "" {
			f.degrade(field, clusterv1.ReasonInvalid, "address %q of %s has an IPv6 zone, which is valid only on its own host; use an address without a zone", s, f.target(t.Name))
		}
	}
	v4, v6 := t.IPs()
	for _, a := range []netip.Addr{v4, v6} {
		switch {
		case !a.IsValid():
		case !isHostAddress(a):
			f.degrade(field, clusterv1.ReasonInvalid, "address %s of %s is not a routable unicast address; use the target's own IP address", a, f.target(t.Name))
		default:
			addrs = append(addrs, a)
		}
	}
	if some {
		name = ""
	}
	return addrs, name
}

// isHostAddress reports whether a is a unicast address that can be dialed without an IPv6 zone.
func isHostAddress(a netip.Addr) bool {
	return !a.IsUnspecified() && !a.IsMulticast() && a != netip.AddrFrom4([4]byte{255, 255, 255, 255}) && (a.Is4() || !a.IsLinkLocalUnicast())
}

// parseHostname normalizes s and reports whether it is a DNS name. A name with a numeric last label
// is treated as a malformed IP address.
func parseHostname(s string) (string, bool) {
	s = strings.ToLower(strings.TrimSuffix(s, "."))
	last := s[strings.LastIndexByte(s, '.')+1:]
	return s, len(validation.IsDNS1123Subdomain(s)) == 0 && strings.ContainsFunc(last, func(r rune) bool { return r < '0' || r > '9' })
}

// filterAllowed returns the target's addresses that the Tenant's CIDRs allow, and records a problem for the
// others. A dual-stack target's second address is dropped silently if the Tenant has no CIDR of that IP
// family. Without this filter, a tenant could make the proxies connect to any address that they can reach.
func (f *validator) filterAllowed(i int, t *v1alpha1.Target, addrs []netip.Addr, r allowlist) []netip.Addr {
	var out, disallowed []netip.Addr
	for _, a := range addrs {
		if r.allows(a) {
			out = append(out, a)
		} else {
			disallowed = append(disallowed, a)
		}
	}
	if t.TunneledAddress != "" && len(disallowed) > 0 {
		f.degrade(targetField(i, "addresses"), clusterv1.ReasonTargetNotAllowed,
			"address %s of %s is ignored because its alias does not belong to this cluster's tunnel; check the agent's logs",
			t.TunneledAddress, f.target(t.Name))
		return out
	}
	for _, a := range disallowed {
		switch {
		case r.contains(a) && !lb.IsSensitive(a):
			f.degrade(targetField(i, "addresses"), clusterv1.ReasonTargetNotAllowed,
				"address %s of %s is ignored because it is in the hub's Service network or in another cluster's range; "+
					"if the address is this cluster's, ask the hub administrator to give it its own entry in the Tenant's spec.targetCIDRs",
				a, f.target(t.Name))
		case r.contains(a):
			f.degrade(targetField(i, "addresses"), clusterv1.ReasonTargetNotAllowed, "address %s of %s is ignored because loopback, link-local and cloud metadata addresses must be allowed explicitly; ask the hub administrator to add it to the Tenant's spec.targetCIDRs", a, f.target(t.Name))
		case len(out) == 0 && r.aliases.IsValid():
			f.degrade(targetField(i, "addresses"), clusterv1.ReasonTargetNotAllowed,
				"address %s of %s is ignored because the tunnel does not lead to it; "+
					"ask the hub administrator for a route from the proxies, and to add its range to the Tenant's spec.targetCIDRs",
				a, f.target(t.Name))
		case len(out) == 0 || r.hasFamily(familyOf(a)):
			f.degrade(targetField(i, "addresses"), clusterv1.ReasonTargetNotAllowed, "address %s of %s is ignored because it is outside the allowed CIDRs; ask the hub administrator to add its range to the Tenant's spec.targetCIDRs", a, f.target(t.Name))
		}
	}
	return out
}

// maxAddressesPerName limits how many IP addresses of one DNS name are used as targets, so that a
// tenant cannot bypass its target quota.
const maxAddressesPerName = 64

// filterResolved returns the usable addresses among those that a DNS name resolves to. For
// addresses that are disallowed or exceed maxAddressesPerName, it returns only counts, because
// reporting the addresses would let tenants look up private names through the proxy.
func filterResolved(known []netip.Addr, r allowlist) (used []netip.Addr, disallowed, overLimit int) {
	foreign := 0
	for _, a := range known {
		a = a.Unmap()
		if a.Zone() == "" && a.IsValid() && isHostAddress(a) && r.allows(a) {
			used = append(used, a)
			continue
		}
		disallowed++
		if a.IsValid() && !r.hasFamily(familyOf(a)) {
			foreign++
		}
	}
	if len(used) > 0 {
		disallowed -= foreign
	}
	slices.SortFunc(used, netip.Addr.Compare)
	used = slices.Compact(used)
	overLimit = max(len(used)-maxAddressesPerName, 0)
	return used[:len(used)-overLimit], disallowed, overLimit
}

// NodeAddresses returns the addresses of a Tenant's Nodes, which the manager's allocator must not give to a
// LoadBalancer if an AddressPool includes them. groups holds the Tenant's TargetGroups of Nodes and Machines.
//
// There are two lists, because the allocator trusts them differently (see ipam.Hosts):
//
//   - trusted holds the addresses of the hub's Nodes that the Tenant may use. The manager has recorded them in
//     the Tenant's status.
//   - claimed holds the other addresses in groups. A tenant could list false ones to exhaust a pool, so the
//     allocator skips only a limited number of them.
//
// Both lists are sorted, and omit addresses that the Tenant may not use as targets.
func NodeAddresses(tenant *v1alpha1.Tenant, groups iter.Seq[*v1alpha1.TargetGroup]) (trusted, claimed []netip.Addr) {
	var listed []netip.Addr
	for g := range groups {
		for i := range g.Spec.Targets {
			v4, v6 := g.Spec.Targets[i].IPs()
			listed = append(listed, v4, v6)
		}
	}

	allowed := allowlistFor(tenant)
	usable := func(addresses []netip.Addr) []netip.Addr {
		addresses = slices.DeleteFunc(addresses, func(a netip.Addr) bool { return !a.IsValid() || !allowed.allows(a) })
		slices.SortFunc(addresses, netip.Addr.Compare)
		return slices.Compact(addresses)
	}

	trusted = usable(slices.Clone(allowed.hubNodes))
	claimed = slices.DeleteFunc(usable(listed), func(a netip.Addr) bool {
		_, isTrusted := slices.BinarySearchFunc(trusted, a, netip.Addr.Compare)
		return isTrusted
	})
	return trusted, claimed
}
