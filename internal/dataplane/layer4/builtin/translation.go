package builtin

import (
	"fmt"
	"net/netip"
	"strings"
)

// Translation describes a 1:1 NAT in front of this host. Traffic for an address in From arrives at
// the address in To that has the same host bits.
type Translation struct {
	From, To netip.Prefix
}

// ParseTranslation parses FROM=TO, such as 203.0.113.0/24=10.0.0.0/24. Both prefixes must have the
// same IP family and length.
func ParseTranslation(s string) (Translation, error) {
	from, to, ok := strings.Cut(s, "=")
	if !ok {
		return Translation{}, fmt.Errorf("invalid address translation %q: must be two CIDR prefixes in the form FROM=TO", s)
	}
	var t Translation
	var err error
	if t.From, err = netip.ParsePrefix(from); err != nil {
		return Translation{}, fmt.Errorf("invalid address translation %q: %w", s, err)
	}
	if t.To, err = netip.ParsePrefix(to); err != nil {
		return Translation{}, fmt.Errorf("invalid address translation %q: %w", s, err)
	}
	if t.From.Addr().Is4In6() || t.To.Addr().Is4In6() || t.From.Addr().Is4() != t.To.Addr().Is4() {
		return Translation{}, fmt.Errorf("invalid address translation %q: both prefixes must have the same IP family", s)
	}
	if t.From.Bits() != t.To.Bits() {
		return Translation{}, fmt.Errorf("invalid address translation %q: both prefixes must have the same length", s)
	}
	t.From, t.To = t.From.Masked(), t.To.Masked()
	return t, nil
}

func (t Translation) String() string { return t.From.String() + "=" + t.To.String() }

// translate returns the address in the prefix t.To that has the same host bits as address. It
// returns false if address is not in t.From.
func (t Translation) translate(address netip.Addr) (netip.Addr, bool) {
	if !t.From.IsValid() || !t.From.Contains(address) { // Contains is false for another IP family.
		return address, false
	}
	out, to := address.AsSlice(), t.To.Masked().Addr().AsSlice()
	for i, bits := 0, t.To.Bits(); bits > 0; i, bits = i+1, bits-8 {
		mask := byte(0xff)
		if bits < 8 {
			mask <<= 8 - bits
		}
		out[i] = out[i]&^mask | to[i]&mask
	}
	return netip.AddrFromSlice(out)
}
