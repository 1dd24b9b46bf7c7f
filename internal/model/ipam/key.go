package ipam

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// Key identifies a unit of allocation: a whole address, one port of an address, or one port on all
// hosts of a proxy pool. It is comparable.
type Key struct {
	// Address is the IP address. If Hosts is set, it is 0.0.0.0 or :: and stands for all host
	// addresses of that family.
	Address netip.Addr
	// Hosts is the name of a proxy pool if the key is a port on all of that pool's hosts. Otherwise
	// it is empty.
	Hosts string
	// Port is zero for a whole address.
	Port Port
}

// HostsIPv4 and HostsIPv6 are placeholders for all proxy host addresses of one family.
const (
	HostsIPv4 = "0.0.0.0"
	HostsIPv6 = "::"
)

// hostsPrefix is the name prefix of Addresses that allocate a port on the proxy hosts. No name
// derived from an IP address starts with it.
const hostsPrefix = "hosts-"

// Name returns the name of the key's Address object, such as 192.0.2.7, fd00-0-0-0-0-0-0-7,
// 192.0.2.20.tcp.443 or hosts-edge.ipv4.tcp.20001. Because object names are unique, the API server
// prevents duplicate allocations.
func (w Key) Name() string {
	if w.Port == (Port{}) {
		return AddressName(w.Address)
	}
	place := AddressName(w.Address)
	if w.Hosts != "" {
		place = hostsPrefix + w.Hosts + "." + strings.ToLower(string(FamilyOf(w.Address)))
	}
	return fmt.Sprintf("%s.%s.%d", place, strings.ToLower(w.Port.Protocol), w.Port.Number)
}

// String formats the key for a message.
func (w Key) String() string {
	switch {
	case w.Port == (Port{}):
		return w.Address.String()
	case w.Hosts != "":
		return fmt.Sprintf("port %s on the hosts of proxy pool %s", w.Port, w.Hosts)
	}
	return fmt.Sprintf("port %s of %s", w.Port, w.Address)
}

// ParseName returns what an Address object allocates, which its name encodes: a whole IP address, one port of
// an address, or one port on all hosts of a proxy pool. It is the inverse of [Key.Name].
func ParseName(name string) (Key, error) {
	if a, err := ParseAddressName(name); err == nil {
		return Key{Address: a}, nil
	}
	bad := fmt.Errorf("invalid Address name %q: must have the form 192.0.2.20, 192.0.2.20.tcp.443 or hosts-edge.ipv4.tcp.20001", name)
	rest, number, ok := cutLast(name)
	place, protocol, also := cutLast(rest)
	n, err := strconv.ParseUint(number, 10, 16)
	if !ok || !also || err != nil || n == 0 {
		return Key{}, bad
	}
	w := Key{Port: Port{strings.ToUpper(protocol), int32(n)}}
	if hosts, is := strings.CutPrefix(place, hostsPrefix); is {
		var family string
		w.Hosts, family, _ = cutLast(hosts)
		w.Address = netip.IPv4Unspecified()
		if family == "ipv6" {
			w.Address = netip.IPv6Unspecified()
		}
	} else if w.Address, err = ParseAddressName(place); err != nil {
		return Key{}, bad
	}
	if w.Name() != name || w.Hosts == "" && w.Address.IsUnspecified() {
		return Key{}, bad
	}
	return w, nil
}

func cutLast(s string) (before, after string, found bool) {
	i := strings.LastIndexByte(s, '.')
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+1:], true
}

// AddressName returns the object name for a whole address: dotted decimal for IPv4, and all eight
// groups separated by hyphens for IPv6.
func AddressName(a netip.Addr) string {
	a = a.Unmap()
	if a.Is4() {
		return a.String()
	}
	b := a.As16()
	parts := make([]string, 8)
	for i := range parts {
		parts[i] = fmt.Sprintf("%x", uint16(b[2*i])<<8|uint16(b[2*i+1]))
	}
	return strings.Join(parts, "-")
}

// ParseAddressName is the inverse of [AddressName].
func ParseAddressName(name string) (netip.Addr, error) {
	a, err := netip.ParseAddr(strings.ReplaceAll(name, "-", ":"))
	if err != nil || AddressName(a) != name {
		return netip.Addr{}, fmt.Errorf("invalid Address name %q: must be an IPv4 address, or the eight groups of an IPv6 address separated by hyphens", name)
	}
	return a.Unmap(), nil
}
