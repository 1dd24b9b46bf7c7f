package lb

import (
	"cmp"
	"iter"
	"slices"
)

// TableKey identifies a Table. Pools with equal keys choose the same targets and can share a Table.
// It is comparable.
type TableKey struct {
	Tenant   TenantID
	Group    GroupID
	Check    Check
	FailOpen bool
	Hash     Hash
	Zone     string
}

// Key returns the key of the pool's Table.
func (p *Pool) Key(tenant TenantID) TableKey {
	return TableKey{Tenant: tenant, Group: p.Group, Check: p.Check, FailOpen: p.FailOpen, Hash: p.Hash, Zone: p.Zone}
}

// Table maps flow hashes to targets by weighted consistent hashing. It depends only on its size and
// the targets' keys and weights, so all proxies build the same table. Changing one target moves few
// flows of other targets. A Table is immutable.
type Table struct {
	// slots holds indices into the targets passed to NewTable.
	slots []int32
	// unslotted holds the usable targets that got no slot because the table is too small.
	unslotted []int32
	// targets is the number of targets passed to NewTable.
	targets int
	// ranking gives the order in which to retry targets. It is set only for HashClientIP tables.
	ranking *ranking
}

// NewTable builds a Maglev table that distributes size slots among the targets by weight. Targets
// with weight 0 get no slots, unless all have weight 0, in which case they share equally.
//
// Adding or removing a target also reassigns a few slots between the other targets: at most 4% of
// the table if it has 100 slots per target, or 2% if it has 1,000. Prime sizes work best. Build
// time is proportional to size: about 2 ms for 65,537 slots.
func NewTable(targets []Target, size int) *Table {
	t := &Table{targets: len(targets)}
	order := newPermutations(targets)
	if len(order) == 0 || size <= 0 {
		for _, s := range order {
			t.unslotted = append(t.unslotted, s.index)
		}
		return t
	}
	maxWeight := slices.MaxFunc(order, func(a, b permutation) int { return cmp.Compare(a.weight, b.weight) }).weight
	for i := range order {
		order[i].seed(targets, uint64(size), maxWeight)
	}
	t.slots = make([]int32, size)
	for i := range t.slots {
		t.slots[i] = -1
	}
	fill(t.slots, order, maxWeight)
	for i := range order {
		if order[i].taken == 0 {
			t.unslotted = append(t.unslotted, order[i].index)
		}
	}
	return t
}

// permutation holds the order in which one target tries the slots of the hash table, and the
// target's current position in that order.
type permutation struct {
	index          int32
	taken          int
	weight         uint64
	offset, stride uint64
	// credit grows by the target's weight in each round of fill, and the target gets a slot whenever
	// credit reaches the highest weight. Initial values differ, so that low-weight targets do not all
	// get a slot in the same round.
	credit uint64
}

// newPermutations returns a permutation for each target that is eligible for the hash table, sorted
// by target key so that the input order does not matter.
func newPermutations(targets []Target) []permutation {
	hasWeights := slices.ContainsFunc(targets, func(m Target) bool { return m.Weight > 0 })
	out := make([]permutation, 0, len(targets))
	for i := range targets {
		switch w := targets[i].Weight; {
		case w > 0:
			out = append(out, permutation{index: int32(i), weight: uint64(w)})
		case !hasWeights:
			out = append(out, permutation{index: int32(i), weight: 1})
		}
	}
	slices.SortStableFunc(out, func(a, b permutation) int {
		return cmp.Or(targets[a.index].Key().Compare(targets[b.index].Key()), cmp.Compare(a.weight, b.weight))
	})
	return out
}

// seed initializes the slot sequence: offset, offset+stride, offset+2*stride and so on, modulo
// size.
func (s *permutation) seed(targets []Target, size, maxWeight uint64) {
	k := targets[s.index].Key()
	s.credit = k.hash(fnvPrime) % maxWeight
	s.offset = k.hash(fnvOffset) % size
	if size == 1 {
		s.stride = 1
		return
	}
	s.stride = k.hash(fnvOffset^fnvPrime)%(size-1) + 1
	for gcd(s.stride, size) != 1 {
		s.stride++
		if s.stride >= size {
			s.stride = 1
		}
	}
}

func gcd(a, b uint64) uint64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// fill assigns slots to targets in proportion to their weights. Each round adds a target's weight
// to its credit counter. When the counter reaches maxWeight, the target takes the next free slot in
// its permutation, and the counter drops by maxWeight.
func fill(slots []int32, order []permutation, maxWeight uint64) {
	size := uint64(len(slots))
	for free := len(slots); ; {
		for i := range order {
			s := &order[i]
			s.credit += s.weight
			if s.credit < maxWeight {
				continue
			}
			s.credit -= maxWeight
			for slots[s.offset] >= 0 {
				s.offset = (s.offset + s.stride) % size
			}
			slots[s.offset] = s.index
			s.taken++
			free--
			if free == 0 {
				return
			}
		}
	}
}

// Lookup returns the target for a flow hash as an index into the targets passed to NewTable, or -1
// if there is none.
func (t *Table) Lookup(hash uint64) int {
	if len(t.slots) == 0 {
		if len(t.unslotted) > 0 {
			return int(t.unslotted[0])
		}
		return -1
	}
	return int(t.slots[hash%uint64(len(t.slots))])
}

// Order yields each target index once, in the order in which a flow should try them, starting with
// the result of Lookup. Retries from a failed target spread over all other targets. With
// HashClientIP, a retry goes to the target that the client would get if the failed one were
// removed. Targets excluded for having weight 0 are omitted.
func (t *Table) Order(hash uint64) iter.Seq[int] {
	return func(yield func(int) bool) {
		if len(t.slots) == 0 {
			t.yieldUnslotted(yield)
			return
		}
		start := int(hash % uint64(len(t.slots)))
		if t.ranking != nil {
			t.yieldRanked(start, yield)
			return
		}
		first := t.slots[start]
		if !yield(int(first)) {
			return
		}
		seen := make([]bool, t.targets)
		seen[first] = true
		for _, half := range [2][]int32{t.slots[start+1:], t.slots[:start]} {
			for _, m := range half {
				if seen[m] {
					continue
				}
				seen[m] = true
				if !yield(int(m)) {
					return
				}
			}
		}
		t.yieldUnslotted(yield)
	}
}

// yieldRanked yields the targets of a slot in failover order. It computes the full ranking only if the caller does
// not stop at the first target, which is stored in the table.
func (t *Table) yieldRanked(slot int, yield func(int) bool) {
	if !yield(int(t.slots[slot])) {
		return
	}
	for _, m := range t.ranking.rank(slot)[1:] {
		if !yield(int(m)) {
			return
		}
	}
}

func (t *Table) yieldUnslotted(yield func(int) bool) {
	for _, m := range t.unslotted {
		if !yield(int(m)) {
			return
		}
	}
}

// Size returns the number of slots. Data planes use Size and Slot to copy the table.
func (t *Table) Size() int { return len(t.slots) }

// Slot returns the target of slot i as an index into the targets passed to NewTable.
func (t *Table) Slot(i int) int { return int(t.slots[i]) }
