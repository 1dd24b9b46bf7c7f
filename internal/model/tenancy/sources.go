package tenancy

import (
	"net/netip"
	"slices"
)

// NarrowsSources reports whether the source ranges next may exclude a client that old allows. An
// empty list allows all clients.
func NarrowsSources(old, next []string) bool {
	if len(old) == 0 || len(next) == 0 {
		return len(next) > 0
	}
	allowed := make([]netip.Prefix, len(next))
	for i, text := range next {
		allowed[i], _ = netip.ParsePrefix(text) // An invalid prefix contains nothing.
	}
	return slices.ContainsFunc(old, func(text string) bool {
		p, _ := netip.ParsePrefix(text)
		return !slices.ContainsFunc(allowed, func(a netip.Prefix) bool { return a.Bits() <= p.Bits() && a.Contains(p.Addr()) })
	})
}
