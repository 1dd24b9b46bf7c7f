package targetstate

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// Address is an entry in status.addresses of a Machine or Node.
type Address struct{ Type, Value string }

// DefaultAddressTypes returns the default for spec.addressTypes, in order of preference. It omits
// Hostname, which other hosts usually cannot resolve.
func DefaultAddressTypes() []string {
	return []string{"InternalIP", "ExternalIP", "InternalDNS", "ExternalDNS"}
}

// Addresses selects a target's addresses: at most one IP address per family, or one DNS name if
// there is no usable IP address. Candidates are ranked by the order of their type in types, and
// then by position. The optional exclude function filters out load balancer addresses, which can
// appear in the status of a node that runs a proxy.
//
// Parsing is lenient: prefix lengths and brackets are ignored, and an IP address is accepted under
// any address type. Link-local, zoned, multicast and unspecified addresses are never used. Loopback
// addresses are used only if there is no other IP address.
func Addresses(candidates []Address, types []string, exclude func(netip.Addr) bool) []string {
	if len(types) == 0 {
		types = DefaultAddressTypes()
	}
	var best, loopback [2]netip.Addr
	name := ""
	for _, t := range types {
		for _, a := range candidates {
			if a.Type != t {
				continue
			}
			ip, err := parseLenient(a.Value)
			switch {
			case err != nil && name == "" && !strings.HasSuffix(t, "IP"):
				name = hostName(a.Value)
			case err != nil, !usable(ip), exclude != nil && exclude(ip):
			case ip.IsLoopback():
				keepFirst(&loopback, ip)
			default:
				keepFirst(&best, ip)
			}
		}
	}
	for f := range best {
		if !best[0].IsValid() && !best[1].IsValid() && loopback[f].IsValid() {
			best = loopback
		}
	}
	var out []string
	for _, ip := range best {
		if ip.IsValid() {
			out = append(out, ip.String())
		}
	}
	if len(out) == 0 && name != "" {
		out = append(out, name)
	}
	return out
}

// PreferredAddresses is like Addresses, but ranks by preferences, a comma-separated list of IP
// addresses and CIDRs. An IP address is used even if it is not a candidate. A CIDR matches
// candidates of any type. It returns an error if an entry is neither.
func PreferredAddresses(candidates []Address, preferences string, exclude func(netip.Addr) bool) ([]string, error) {
	const anyType = "IP"
	var ranked []Address
	for entry := range strings.SplitSeq(preferences, ",") {
		entry = strings.TrimSpace(entry)
		if _, err := netip.ParseAddr(entry); err == nil {
			ranked = append(ranked, Address{Type: anyType, Value: entry})
			continue
		}

		prefix, err := netip.ParsePrefix(entry)
		if err != nil {
			return nil, fmt.Errorf("%.60q is neither an IP address nor a CIDR", entry)
		}
		for _, candidate := range candidates {
			if ip, err := parseLenient(candidate.Value); err == nil && prefix.Contains(ip) {
				ranked = append(ranked, Address{Type: anyType, Value: candidate.Value})
			}
		}
	}
	return Addresses(ranked, []string{anyType}, exclude), nil
}

// keepFirst stores ip unless an address of its family is already stored.
func keepFirst(byFamily *[2]netip.Addr, ip netip.Addr) {
	f := 0
	if ip.Is6() {
		f = 1
	}
	if !byFamily[f].IsValid() {
		byFamily[f] = ip
	}
}

// parseLenient accepts the forms 10.0.0.4, 10.0.0.4/24, fd00::4, fd00::4/64 and [fd00::4].
func parseLenient(s string) (netip.Addr, error) {
	s = strings.TrimSpace(s)
	s, _, _ = strings.Cut(s, "/")
	ip, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(s, "["), "]"))
	return ip.Unmap(), err
}

func usable(ip netip.Addr) bool {
	return ip.Zone() == "" && !ip.IsUnspecified() && !ip.IsMulticast() && !ip.IsLinkLocalUnicast() && ip != netip.AddrFrom4([4]byte{255, 255, 255, 255})
}

// dnsName matches a lowercase RFC 1123 subdomain.
var dnsName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)

// hostName returns the normalized DNS name, or "" if s is invalid.
func hostName(s string) string {
	s = strings.ToLower(strings.TrimSuffix(strings.TrimSpace(s), "."))
	if len(s) > 253 || !dnsName.MatchString(s) {
		return ""
	}
	return s
}

// MatchAddresses returns a function that reports whether an address is among values. Values that
// are not IP addresses are ignored.
func MatchAddresses(values ...string) func(netip.Addr) bool {
	var addrs []netip.Addr
	for _, v := range values {
		if ip, err := parseLenient(v); err == nil {
			addrs = append(addrs, ip)
		}
	}
	return func(ip netip.Addr) bool { return slices.Contains(addrs, ip) }
}
