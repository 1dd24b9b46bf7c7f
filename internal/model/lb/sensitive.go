package lb

import "net/netip"

// IsSensitive reports whether a is a loopback, link-local or cloud metadata address. A broad CIDR
// such as 0.0.0.0/0 does not allow these.
func IsSensitive(a netip.Addr) bool {
	switch a {
	case netip.AddrFrom4([4]byte{168, 63, 129, 16}), // Azure
		netip.AddrFrom4([4]byte{100, 100, 100, 200}): // Alibaba Cloud
		return true
	}
	switch netip.PrefixFrom(a, 32).Masked().Addr() {
	case netip.AddrFrom16([16]byte{0xfd, 0x00, 0x0e, 0xc2}), // AWS, fd00:ec2::/32
		netip.AddrFrom16([16]byte{0xfd, 0x20, 0x00, 0xce}): // Google Cloud, fd20:ce::/32
		return true
	}
	if inner := embeddedIPv4(a); inner.IsValid() {
		return IsSensitive(inner)
	}
	return a.IsLoopback() || a.IsLinkLocalUnicast()
}

// embeddedIPv4 returns the IPv4 address in a NAT64 (64:ff9b::/96), 6to4 (2002::/16) or IPv4-compatible (::/96,
// except ::1) address. Otherwise it returns the zero Addr. IsSensitive checks it, so that a tenant cannot
// disguise a loopback or metadata address as an IPv6 target.
func embeddedIPv4(a netip.Addr) netip.Addr {
	if a.Is4() {
		return netip.Addr{}
	}
	b := a.As16()
	switch {
	case netip.PrefixFrom(a, 96).Masked().Addr() == netip.AddrFrom16([16]byte{0, 0x64, 0xff, 0x9b}),
		netip.PrefixFrom(a, 96).Masked().Addr() == netip.IPv6Unspecified() && !a.IsLoopback():
		return netip.AddrFrom4([4]byte(b[12:]))
	case b[0] == 0x20 && b[1] == 0x02:
		return netip.AddrFrom4([4]byte(b[2:6]))
	}
	return netip.Addr{}
}
