package lb

import "slices"

// Shares returns f.Split, or a single Share for f.Pool.
func (f *Frontend) Shares() []Share {
	if len(f.Split) > 0 {
		return f.Split
	}
	return []Share{{Backend: BackendID{f.ID.Tenant, f.Pool}, Weight: 1}}
}

// PoolsOf returns the Pools that f forwards to. It omits those that s lacks.
func (s *Snapshot) PoolsOf(f *Frontend) (out []*Pool) {
	for _, share := range f.Shares() {
		if p := s.Pools[share.Backend.Pool]; p != nil && !slices.Contains(out, p) {
			out = append(out, p)
		}
	}
	return out
}

// FailOver returns a copy of shares in which those that must get no new traffic because of their
// Priority have weight 0. available reports whether the share with an index has an eligible target.
func FailOver(shares []Share, available func(int) bool) []Share {
	out, best := slices.Clone(shares), 0
	for i, s := range shares {
		switch {
		case s.Priority == 0:
		case s.Weight == 0 || !available(i):
			out[i].Weight = 0
		case best == 0 || s.Priority < best:
			best = s.Priority
		}
	}
	for i, s := range shares {
		if s.Priority > best {
			out[i].Weight = 0
		}
	}
	return out
}

// PickShare lays out the shares by weight over n positions and returns the index of the share at
// position i, or -1 if all weights are 0. A small change of the weights moves few positions.
func PickShare(shares []Share, i, n uint32) int {
	var total int64
	for _, s := range shares {
		total += int64(s.Weight)
	}
	at := (2*int64(i) + 1) * total / (2 * int64(n))
	for index, s := range shares {
		at -= int64(s.Weight)
		if at < 0 {
			return index
		}
	}
	return -1
}
