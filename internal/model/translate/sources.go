package translate

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// sources holds the allowed client ranges per IP family. A nil slice allows all clients, and an
// empty one allows none.
type sources byFamily[[]netip.Prefix]

func (s sources) blocksAll(f family) bool { return s[f] != nil && len(s[f]) == 0 }

// forAddress returns the Sources of a frontend on address a. If all clients are blocked, it returns
// a multicast address, which no client can have. Omitting the frontend instead would let its
// connections drain.
func (s sources) forAddress(a netip.Addr) []netip.Prefix {
	if f := familyOf(a); !s.blocksAll(f) {
		return s[f]
	}
	return lb.NoClients(a)
}

// parseSources parses a LoadBalancer's spec.sourceRanges. An empty list allows all clients. If the
// list covers only one IP family, all clients of the other family are blocked.
func parseSources(ranges []string) (sources, error) {
	var out sources
	if len(ranges) == 0 {
		return out, nil
	}
	out = sources{{}, {}}
	for i, r := range ranges {
		p, err := netip.ParsePrefix(r)
		if err != nil {
			return out, fmt.Errorf("source range %q (entry %d) is not a valid CIDR", r, i+1)
		}
		if p.Addr().Is4In6() {
			if p.Bits() < 96 {
				return out, fmt.Errorf("source range %q (entry %d) mixes IPv4 and IPv6", r, i+1)
			}
			p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
		}
		f := familyOf(p.Addr())
		out[f] = append(out[f], p.Masked())
	}
	for f := range out {
		out[f] = disjoint(out[f])
		if len(out[f]) == 1 && out[f][0].Bits() == 0 {
			out[f] = nil
		}
	}
	return out, nil
}

// disjoint sorts prefixes of one family and removes those contained in another.
func disjoint(ps []netip.Prefix) []netip.Prefix {
	slices.SortFunc(ps, func(a, b netip.Prefix) int {
		return cmp.Or(a.Addr().Compare(b.Addr()), cmp.Compare(a.Bits(), b.Bits()))
	})
	out := ps[:0]
	for _, p := range ps {
		// Because of the sort order, only the last kept prefix can contain p.
		if len(out) == 0 || !out[len(out)-1].Contains(p.Addr()) {
			out = append(out, p)
		}
	}
	return out
}

// validateSourceRanges rejects a LoadBalancer whose allow list of clients cannot be parsed. It also warns if the
// list has no range for one of the LoadBalancer's IP families, because that blocks all clients of the family.
func (f *validator) validateSourceRanges(l *clusterv1.LoadBalancer) {
	s, err := parseSources(l.Spec.SourceRanges)
	if err != nil {
		f.reject("spec.sourceRanges", clusterv1.ReasonInvalid, "%v, so all clients are blocked; use a CIDR such as 192.0.2.0/24", err)
		return
	}
	for family := range families {
		switch {
		case !s.blocksAll(family) || !slices.Contains(l.Spec.IPFamilies, family.name()):
		case len(l.Spec.IPFamilies) == 1:
			f.degrade("spec.sourceRanges", clusterv1.ReasonAllClientsBlocked, "there is no %s source range, so all clients are blocked; add one", family.name())
		default:
			f.degrade("spec.sourceRanges", clusterv1.ReasonInvalid, "there is no %[1]s source range, so all %[1]s clients are blocked; add one, or remove %[1]s from ipFamilies", family.name())
		}
	}
}

// proxyProtocol returns the requested PROXY protocol version, or 0 if it is disabled. It returns
// false for an unknown version.
func proxyProtocol(l *clusterv1.LoadBalancer) (int, bool) {
	switch l.Spec.ProxyProtocol {
	case "":
		return 0, true
	case "V1":
		return 1, true
	case "V2":
		return 2, true
	}
	return 0, false
}

// PortProxyProtocol returns the PROXY protocol version of port p, or 0 for none.
func PortProxyProtocol(l *clusterv1.LoadBalancer, p clusterv1.Port) int {
	if only := l.Spec.ProxyProtocolPorts; protocol(p) != lb.TCP || len(only) > 0 && !slices.Contains(only, p.Port) {
		return 0
	}
	version, _ := proxyProtocol(l)
	return version
}

// checkProxyProtocol returns the PROXY protocol version that targets expect on a TCP target port.
// The health check of one port can probe the target port of another.
func checkProxyProtocol(l *clusterv1.LoadBalancer, targetPort uint16) int {
	for _, p := range Ports(l) {
		is := func(port int32) bool { return portNumber(cmp.Or(port, p.Port)) == targetPort }
		if protocol(p) == lb.TCP && (len(p.Backends) == 0 && is(p.TargetPort) || slices.ContainsFunc(p.Backends, func(b clusterv1.PortBackend) bool { return is(b.Port) })) {
			return PortProxyProtocol(l, p)
		}
	}
	return 0
}
