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
func (h Hash) NewTable(targets []Target, size int) *Table {
	if h != HashClientIP {
		return NewTable(targets, size)
	}
	t := &Table{targets: len(targets)}
	order := newPermutations(targets)
	r := newRanking(targets, order)
	taken := make([]bool, len(targets))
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
			t.unslotted = append(t.unslotted, s.index)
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

// newRanking prepares targets for weighted rendezvous hashing, in which every target gets a score for each slot and
// the best score wins. It groups the targets by weight, because scores of equal weight can be compared directly.
func newRanking(targets []Target, order []permutation) *ranking {
	r := &ranking{}
	indexByWeight := map[uint64]int{}
	for _, s := range order {
		i, ok := indexByWeight[s.weight]
		if !ok {
			i = len(r.byWeight)
			indexByWeight[s.weight] = i
			r.byWeight = append(r.byWeight, nil)
		}
		k := targets[s.index].Key()
		r.byWeight[i] = append(r.byWeight[i], ranked{s.index, s.weight, k.hash(fnvOffset)})
	}
	return r
}

func (m ranked) score(slot uint64) uint64 { return mix(m.seed + slot*0x9e3779b97f4a7c15) }

// best returns the index of the highest-ranked target for a slot. NewTable fills each slot with it. The rank
// comes from weighted rendezvous hashing, so all proxies choose the same target, and removing a target
// changes only its own slots.
func (r *ranking) best(slot int) int32 {
	var first ranked
	var minCost uint64
	for i, ms := range r.byWeight {
		b, maxScore := ms[0], ms[0].score(uint64(slot))
		for _, m := range ms[1:] {
			if d := m.score(uint64(slot)); d > maxScore {
				b, maxScore = m, d
			}
		}
		if len(r.byWeight) == 1 {
			return b.index
		}
		if c := cost(maxScore); i == 0 || compareShares(c, b.weight, minCost, first.weight) < 0 {
			first, minCost = b, c
		}
	}
	return first.index
}

// rank returns the indices of all targets in their failover order for a slot. The first is the one that best
// returns. The others are computed only when a caller looks past that one.
func (r *ranking) rank(slot int) []int32 {
	type candidate struct {
		ranked
		cost  uint64
		score uint64
	}
	var candidates []candidate
	for _, ms := range r.byWeight {
		for _, m := range ms {
			d := m.score(uint64(slot))
			candidates = append(candidates, candidate{m, cost(d), d})
		}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		if a.weight == b.weight {
			return cmp.Compare(b.score, a.score)
		}
		return compareShares(a.cost, a.weight, b.cost, b.weight)
	})
	out := make([]int32, len(candidates))
	for i, l := range candidates {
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
	x <<= n // Normalize x to a fixed-point number between 1.0 and 2.0.
	var fraction uint64
	for range 32 {
		hi, _ := bits.Mul64(x, x) // hi is x squared, with 62 fractional bits.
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
