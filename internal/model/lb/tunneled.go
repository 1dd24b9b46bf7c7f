package lb

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
)

// DisplayAddress returns the address by which the tenant knows the target.
func (m *Target) DisplayAddress() netip.Addr { return cmp.Or(m.TunneledAddress, m.Address) }

// IsTunneled reports whether a target of the group is behind a tunnel. g may be nil.
func (g *Group) IsTunneled() bool {
	return g != nil && slices.ContainsFunc(g.Targets, func(m Target) bool { return m.TunneledAddress.IsValid() })
}

// Aliases yields the Address and the TunneledAddress of each target behind a tunnel.
func (s *Snapshot) Aliases() iter.Seq2[netip.Addr, netip.Addr] {
	return func(yield func(netip.Addr, netip.Addr) bool) {
		for _, g := range s.Groups {
			for _, m := range g.Targets {
				if m.TunneledAddress.IsValid() && !yield(m.Address, m.TunneledAddress) {
					return
				}
			}
		}
	}
}
