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
	rest []int32
	// targets is the number of targets passed to NewTable.
	members int
	// ranking is set only for HashClientIP tables.
	ranking *ranking
}

// NewTable builds a Maglev table that distributes size slots among the targets by weight. Targets
// with weight 0 get no slots, unless all have weight 0, in which case they share equally.
//
// Adding or removing a target moves its own slots and at most 4% of the others with 100 slots per
// target, or 2% with 1,000. Prime sizes work best. Build time is proportional to size: about 2 ms
// for 65,537 slots.
func NewTable(members []Member, size int) *Table {
	t := &Table{members: len(members)}
	order := seats(members)
	if len(order) == 0 || size <= 0 {
		for _, s := range order {
			t.rest = append(t.rest, s.index)
		}
		return t
	}
	heaviest := slices.MaxFunc(order, func(a, b seat) int { return cmp.Compare(a.weight, b.weight) }).weight
	for i := range order {
		order[i].seed(members, uint64(size), heaviest)
	}
	t.slots = make([]int32, size)
	for i := range t.slots {
		t.slots[i] = -1
	}
	fill(t.slots, order, heaviest)
	for i := range order {
		if order[i].taken == 0 {
			t.rest = append(t.rest, order[i].index)
		}
	}
	return t
}

// permutation is the order in which one target claims slots, and its progress while a table is
// built.
type seat struct {
	index      int32
	taken      int
	weight     uint64
	at, stride uint64
	// credit is the accumulated weight that the target has not yet spent on slots. Initial credits
	// differ, so that low-weight targets do not all claim a slot in the same round.
	due uint64
}

// newPermutations returns an entry for each target that can get slots, sorted by key so that the
// input order does not matter.
func seats(members []Member) []seat {
	weigh := slices.ContainsFunc(members, func(m Member) bool { return m.Weight > 0 })
	out := make([]seat, 0, len(members))
	for i := range members {
		switch w := members[i].Weight; {
		case w > 0:
			out = append(out, seat{index: int32(i), weight: uint64(w)})
		case !weigh:
			out = append(out, seat{index: int32(i), weight: 1})
		}
	}
	slices.SortStableFunc(out, func(a, b seat) int {
		return cmp.Or(members[a.index].Key().Compare(members[b.index].Key()), cmp.Compare(a.weight, b.weight))
	})
	return out
}

// seed initializes the slot sequence: offset, offset+stride, offset+2*stride and so on, modulo
// size.
func (s *seat) seed(members []Member, size, heaviest uint64) {
	k := members[s.index].Key()
	s.due = k.hash(fnvPrime) % heaviest
	s.at = k.hash(fnvOffset) % size
	if size == 1 {
		s.stride = 1
		return
	}
	s.stride = k.hash(fnvOffset^fnvPrime)%(size-1) + 1
	for gcd(s.stride, size) != 1 {
		if s.stride++; s.stride >= size {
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

// fill assigns slots in rounds. In each round, a target gains its weight in credit. Once it has
// maxWeight credit, it spends that on the next free slot of its permutation.
func fill(slots []int32, order []seat, heaviest uint64) {
	size := uint64(len(slots))
	for free := len(slots); ; {
		for i := range order {
			s := &order[i]
			if s.due += s.weight; s.due < heaviest {
				continue
			}
			s.due -= heaviest
			for slots[s.at] >= 0 {
				s.at = (s.at + s.stride) % size
			}
			slots[s.at] = s.index
			s.taken++
			if free--; free == 0 {
				return
			}
		}
	}
}

// Lookup returns the target for a flow hash as an index into the targets passed to NewTable, or -1
// if there is none.
func (t *Table) Lookup(hash uint64) int {
	if len(t.slots) == 0 {
		if len(t.rest) > 0 {
			return int(t.rest[0])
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
			t.yieldRest(yield)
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
		seen := make([]bool, t.members)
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
		t.yieldRest(yield)
	}
}

func (t *Table) yieldRanked(slot int, yield func(int) bool) {
	if !yield(int(t.slots[slot])) {
		return
	}
	for _, m := range t.ranking.all(slot)[1:] {
		if !yield(int(m)) {
			return
		}
	}
}

func (t *Table) yieldRest(yield func(int) bool) {
	for _, m := range t.rest {
		if !yield(int(m)) {
			return
		}
	}
}

// Size returns the number of slots. Data planes use Size and Slot to copy the table.
func (t *Table) Size() int { return len(t.slots) }

// Slot returns the target of slot i as an index into the targets passed to NewTable.
func (t *Table) Slot(i int) int { return int(t.slots[i]) }
