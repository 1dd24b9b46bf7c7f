package lb

import (
	"cmp"
	"math/bits"
	"slices"
)

// NewTable builds a lookup table with size slots. For HashClientIP it uses rendezvous hashing, so
// adding, removing or reweighting a target never moves a client between two other targets.
// Otherwise it uses Maglev hashing, which spreads flows more evenly.
//
// Rendezvous hashing takes time proportional to size times the number of targets: about 4 ms for
// 65,537 slots and 50 targets, or ten times as long if their weights differ.
func (h Hash) NewTable(members []Member, size int) *Table {
	if h != HashClientIP {
		return NewTable(members, size)
	}
	t := &Table{members: len(members)}
	order := seats(members)
	r := newRanking(members, order)
	taken := make([]bool, len(members))
	if len(order) > 0 && size > 0 {
		t.slots = make([]int32, size)
		t.ranking = r
	}
	for i := range t.slots {
		t.slots[i] = r.best(i)
		taken[t.slots[i]] = true
	}
	for _, s := range order {
		if !taken[s.index] {
			t.rest = append(t.rest, s.index)
		}
	}
	return t
}

// ranking orders the targets for each slot by weighted rendezvous hashing.
type ranking struct {
	// byWeight groups targets by weight. Targets of equal weight can be compared by hash alone.
	byWeight [][]ranked
}

type ranked struct {
	index  int32
	weight uint64
	seed   uint64
}

func newRanking(members []Member, order []seat) *ranking {
	r := &ranking{}
	at := map[uint64]int{}
	for _, s := range order {
		i, ok := at[s.weight]
		if !ok {
			i = len(r.byWeight)
			at[s.weight] = i
			r.byWeight = append(r.byWeight, nil)
		}
		k := members[s.index].Key()
		r.byWeight[i] = append(r.byWeight[i], ranked{s.index, s.weight, k.hash(fnvOffset)})
	}
	return r
}

// score returns the target's rendezvous hash for a slot.
func (m ranked) draw(slot uint64) uint64 { return mix(m.seed + slot*0x9e3779b97f4a7c15) }

// best returns the index of the highest-ranked target for a slot.
func (r *ranking) best(slot int) int32 {
	var first ranked
	var least uint64
	for i, ms := range r.byWeight {
		b, most := ms[0], ms[0].draw(uint64(slot))
		for _, m := range ms[1:] {
			if d := m.draw(uint64(slot)); d > most {
				b, most = m, d
			}
		}
		if len(r.byWeight) == 1 {
			return b.index
		}
		if c := cost(most); i == 0 || compareShares(c, b.weight, least, first.weight) < 0 {
			first, least = b, c
		}
	}
	return first.index
}

// rank returns the indices of all targets in their failover order for a slot.
func (r *ranking) all(slot int) []int32 {
	type lot struct {
		ranked
		cost uint64
		draw uint64
	}
	var lots []lot
	for _, ms := range r.byWeight {
		for _, m := range ms {
			d := m.draw(uint64(slot))
			lots = append(lots, lot{m, cost(d), d})
		}
	}
	slices.SortStableFunc(lots, func(a, b lot) int {
		if a.weight == b.weight {
			return cmp.Compare(b.draw, a.draw)
		}
		return compareShares(a.cost, a.weight, b.cost, b.weight)
	})
	out := make([]int32, len(lots))
	for i, l := range lots {
		out[i] = l.index
	}
	return out
}

// compareShares compares a/wa and b/wb.
func compareShares(a, wa, b, wb uint64) int {
	ah, al := bits.Mul64(a, wb)
	bh, bl := bits.Mul64(b, wa)
	return cmp.Or(cmp.Compare(ah, bh), cmp.Compare(al, bl))
}

// cost returns -log2(x / 2^64) as a fixed-point number with 32 fractional bits. It uses integer
// arithmetic, so that the result is identical on every machine.
func cost(x uint64) uint64 {
	if x == 0 {
		x = 1
	}
	n := bits.LeadingZeros64(x)
	x <<= n // in [2^63, 2^64): 1.0 to 2.0
	var fraction uint64
	for range 32 {
		hi, _ := bits.Mul64(x, x) // 2.62 fixed point
		fraction <<= 1
		if hi>>63 != 0 {
			fraction |= 1
			x = hi
		} else {
			x = hi << 1
		}
	}
	return uint64(n+1)<<32 - fraction
}
