package ipam

import (
	"fmt"
	"math/big"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// NAT is the one-to-one NAT in front of a pool. The zero value translates nothing.
type NAT struct {
	Mappings []Mapping
	// Invalid is true if the pool's mappings were rejected. What was published before then stays.
	Invalid bool
}

// Mapping pairs two ranges of the same size and family.
type Mapping struct{ Private, Public Range }

// ParseNAT parses an AddressPool's spec.nat, which describes a one-to-one NAT in front of the pool: clients
// connect to a public address that maps to the allocated one. The mappings must cover the pool's ranges in
// each family that they translate.
func ParseNAT(spec []v1alpha1.NATMapping, ranges []Range) (NAT, error) {
	var nat NAT
	var private []Range
	for _, text := range spec {
		m, err := parseMapping(text)
		if err != nil {
			return NAT{Invalid: true}, err
		}
		nat.Mappings = append(nat.Mappings, m)
		if slices.ContainsFunc(nat.Mappings, m.contradicts) {
			return NAT{Invalid: true}, fmt.Errorf("the mapping of %s to %s uses an address twice; remove the overlap", m.Private, m.Public)
		}
		private = append(private, m.Private)
	}

	for _, r := range ranges {
		if unmapped, _ := r.subtract(private); len(unmapped) > 0 && nat.Translates(r.First) {
			return NAT{Invalid: true}, fmt.Errorf("%s has no public address; map it, or remove it from spec.ranges", unmapped[0])
		}
	}
	return nat, nil
}

// parseMapping parses one entry of an AddressPool's spec.nat. The NAT maps private to public addresses one to
// one, so both ranges must have the same size and IP family.
func parseMapping(text v1alpha1.NATMapping) (Mapping, error) {
	private, err := parseAddressOrRange(text.Private)
	if err != nil {
		return Mapping{}, err
	}
	public, err := parseAddressOrRange(text.Public)
	if err != nil {
		return Mapping{}, err
	}

	sameSize := distance(private.First, private.Last).Cmp(distance(public.First, public.Last)) == 0
	if !sameSize || private.First.Is4() != public.First.Is4() {
		return Mapping{}, fmt.Errorf("%s and %s must have the same size and IP family", text.Private, text.Public)
	}
	return Mapping{private, public}, nil
}

// parseAddressOrRange parses one side of a NAT mapping. Unlike ParseRange, it also accepts a single address,
// and it rejects a range that starts at 0.0.0.0 or ::.
func parseAddressOrRange(text string) (Range, error) {
	if _, err := netip.ParseAddr(text); err == nil {
		text += "-" + text
	}
	r, err := ParseRange(text)
	if err == nil && r.First.IsUnspecified() {
		return Range{}, fmt.Errorf("%s is not a valid host address", r.First)
	}
	return r, err
}

// contradicts reports whether the mappings together give an address two meanings.
func (m Mapping) contradicts(o Mapping) bool {
	if m.Private == m.Public && o.Private == o.Public {
		return false
	}
	if m.Private.overlaps(o.Public) || m.Public.overlaps(o.Private) {
		return true
	}
	agree := distance(m.Private.First, m.Public.First).Cmp(distance(o.Private.First, o.Public.First)) == 0
	return !agree && (m.Private.overlaps(o.Private) || m.Public.overlaps(o.Public))
}

func (r Range) overlaps(o Range) bool { return r.Contains(o.First) || o.Contains(r.First) }

func distance(from, to netip.Addr) *big.Int {
	n := new(big.Int).SetBytes(to.AsSlice())
	return n.Sub(n, new(big.Int).SetBytes(from.AsSlice()))
}

// counterpart returns the address that has the same position in to as a has in from.
func counterpart(a netip.Addr, from, to Range) netip.Addr {
	first := to.First.AsSlice()
	n := distance(from.First, a)
	n.Add(n, new(big.Int).SetBytes(first))
	out, _ := netip.AddrFromSlice(n.FillBytes(first))
	return out
}

// Translates reports whether there is a mapping in the family of a.
func (n NAT) Translates(a netip.Addr) bool {
	return slices.ContainsFunc(n.Mappings, func(m Mapping) bool { return m.Private.First.Is4() == a.Is4() })
}

// Public returns the public address of a, or false if it has no mapping.
func (n NAT) Public(a netip.Addr) (netip.Addr, bool) {
	for _, m := range n.Mappings {
		if m.Private.Contains(a) {
			return counterpart(a, m.Private, m.Public), true
		}
	}
	return netip.Addr{}, false
}

// Private is the inverse of [NAT.Public].
func (n NAT) Private(a netip.Addr) (netip.Addr, bool) {
	for _, m := range n.Mappings {
		if m.Public.Contains(a) {
			return counterpart(a, m.Public, m.Private), true
		}
	}
	return netip.Addr{}, false
}

// rejectNATConflicts invalidates the NAT of the pools that contradict an earlier pool's NAT, or whose public
// addresses another pool allocates.
func rejectNATConflicts(pools []Pool) {
	for i := range pools {
		p := &pools[i]
		for j := range pools {
			other := &pools[j]
			conflicts := func(m Mapping) bool {
				return j < i && slices.ContainsFunc(other.NAT.Mappings, m.contradicts) ||
					m.Private != m.Public && slices.ContainsFunc(other.Ranges, m.Public.overlaps)
			}
			if slices.ContainsFunc(p.NAT.Mappings, conflicts) {
				p.NAT = NAT{Invalid: true}
				p.Unusable = fmt.Sprintf("spec.nat overlaps with the addresses of AddressPool %s; remove the overlap.", other.Name)
			}
		}
	}
}

// NATOf returns the NAT of a pool.
func (l *Allocations) NATOf(pool string) NAT {
	if p := l.pools[pool]; p != nil {
		return p.NAT
	}
	return NAT{}
}
