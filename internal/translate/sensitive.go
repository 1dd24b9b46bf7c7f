package translate

import "net/netip"

// IsOrdinaryAddress reports whether a is a unicast address other than a loopback, link-local or cloud metadata address.
func IsOrdinaryAddress(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !lb.IsSensitive(a.Unmap())
}
