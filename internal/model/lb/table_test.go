package lb

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func tableTargets(n int, weight func(i int) int) []Target {
	out := make([]Target, n)
	for i := range out {
		out[i] = Target{UID: fmt.Sprintf("uid-%d", i), Address: netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), Weight: weight(i)}
	}
	return out
}

func equalWeight(int) int { return 1 }

// keys returns the target key of each slot.
func keys(t *Table, targets []Target) []TargetKey {
	out := make([]TargetKey, t.Size())
	for i := range out {
		out[i] = targets[t.Slot(i)].Key()
	}
	return out
}

func moved(a, b []TargetKey) int {
	n := 0
	for i := range a {
		if a[i] != b[i] {
			n++
		}
	}
	return n
}

func TestTableIgnoresTargetOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		targets := drawTargets(t, 12)
		size := rapid.IntRange(1, 300).Draw(t, "size")
		shuffled := rapid.Permutation(targets).Draw(t, "shuffled")
		a, b := NewTable(targets, size), NewTable(shuffled, size)
		if !slices.Equal(keys(a, targets), keys(b, shuffled)) {
			t.Fatal("shuffling the targets changed the table")
		}
		h := rapid.Uint64().Draw(t, "hash")
		var x, y []TargetKey
		for i := range a.Order(h) {
			x = append(x, targets[i].Key())
		}
		for i := range b.Order(h) {
			y = append(y, shuffled[i].Key())
		}
		if !slices.Equal(x, y) {
			t.Fatalf("shuffling the targets changed the retry order from %v to %v", x, y)
		}
	})
}

func TestOrderYieldsEachTargetOnceStartingWithLookup(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		targets := drawTargets(t, 12)
		table := NewTable(targets, rapid.IntRange(0, 40).Draw(t, "size"))
		h := rapid.Uint64().Draw(t, "hash")
		var got []int
		for i := range table.Order(h) {
			got = append(got, i)
		}
		first := table.Lookup(h)
		if (first < 0) != (len(targets) == 0) || (len(got) > 0 && got[0] != first) {
			t.Fatalf("Lookup() = %d is inconsistent with Order() = %v for %d targets", first, got, len(targets))
		}
		hasWeights := slices.ContainsFunc(targets, func(m Target) bool { return m.Weight > 0 })
		var want []int
		for i, m := range targets {
			if m.Weight > 0 || !hasWeights {
				want = append(want, i)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

func TestOrderStops(t *testing.T) {
	table := NewTable(tableTargets(10, equalWeight), 101)
	for stopAfter := 1; stopAfter <= 10; stopAfter++ {
		n := 0
		for range table.Order(7) {
			n++
			if n == stopAfter {
				break
			}
		}
		if n != stopAfter {
			t.Fatalf("got %d iterations, want %d", n, stopAfter)
		}
	}
}

// Removing a target must reassign few slots of the other targets: at most 4% of the table if it has
// 100 slots per target, or 2% if it has 1,000.
func TestTargetRemovalMovesFewSlots(t *testing.T) {
	for name, weight := range map[string]func(int) int{
		"equal":            equalWeight,
		"weighted":         func(i int) int { return 1 + i%4 },
		"one large weight": func(i int) int { return 1 + 99*max(0, 1-i) },
	} {
		for _, n := range []int{2, 3, 5, 10, 50, 100} {
			for _, a := range []int{100, 1000} {
				size := n * a
				targets := tableTargets(n, weight)
				before := keys(NewTable(targets, size), targets)
				worst := 0.0
				for removed := 0; removed < n; removed += 1 + n/10 {
					own := 0
					for _, k := range before {
						if k == targets[removed].Key() {
							own++
						}
					}
					left := slices.Delete(slices.Clone(targets), removed, removed+1)
					extra := moved(before, keys(NewTable(left, size), left)) - own
					worst = max(worst, float64(extra)/float64(size))
				}
				t.Logf("%s: %d targets, %d slots: %.1f%% extra slots moved", name, n, size, worst*100)
				if worst > map[int]float64{100: 0.04, 1000: 0.02}[a] {
					t.Errorf("%s: %d targets, %d slots: %.1f%% extra slots moved, which exceeds the bound", name, n, size, worst*100)
				}
			}
		}
	}
}

func TestRetriesSpreadOverRemainingTargets(t *testing.T) {
	targets := tableTargets(5, equalWeight)
	table := NewTable(targets, 5003)
	second := make([]int, len(targets))
	n := 0
	for h := range uint64(5003) {
		if table.Lookup(h) != 0 {
			continue
		}
		n++
		i := 0
		for m := range table.Order(h) {
			if i == 1 {
				second[m]++
			}
			i++
		}
	}
	for m, c := range second[1:] {
		if share := float64(c) / float64(n); math.Abs(share-0.25) > 0.08 {
			t.Errorf("target %d is the first retry for %.0f%% of the flows, want 25%%", m+1, share*100)
		}
	}
}

func TestWeightsAreRespected(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		weights := rapid.SliceOfN(rapid.IntRange(0, 256), 1, 20).Draw(t, "weights")
		targets := tableTargets(len(weights), func(i int) int { return weights[i] })
		size := rapid.IntRange(2000, 5000).Draw(t, "size")
		table := NewTable(targets, size)
		total, slots := 0, make([]int, len(weights))
		for _, w := range weights {
			total += w
		}
		for i := range size {
			slots[table.Slot(i)]++
		}
		for i, w := range weights {
			want := float64(size) / float64(len(weights))
			if total > 0 {
				want = float64(size) * float64(w) / float64(total)
			}
			// Allow a rounding error of one slot per target. In the worst case, one target absorbs them
			// all.
			if math.Abs(float64(slots[i])-want) > 1+float64(len(weights)) {
				t.Fatalf("target %d with weight %d has %d of %d slots, want %.1f", i, w, slots[i], size, want)
			}
		}
	})
}

func TestHashesSpreadFlows(t *testing.T) {
	targets := tableTargets(3, equalWeight)
	table := NewTable(targets, 1021)
	rnd := rand.New(rand.NewPCG(1, 2))
	for name, hash := range map[string]func(i int) uint64{
		"ports of one client": func(i int) uint64 {
			return FlowHash(netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), uint16(10000+i)))
		},
		"clients of one network": func(i int) uint64 {
			return ClientHash(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}))
		},
		"random IPv6 clients": func(int) uint64 {
			var b [16]byte
			for i := range b {
				b[i] = byte(rnd.Uint32())
			}
			return ClientHash(netip.AddrFrom16(b))
		},
	} {
		got := make([]int, 3)
		for i := range 30000 {
			got[table.Lookup(hash(i))]++
		}
		for m, n := range got {
			if math.Abs(float64(n)-10000) > 500 {
				t.Errorf("%s: target %d got %d of 30000 flows, want about 10000", name, m, n)
			}
		}
	}
}

// Proxies of different versions must compute the same hashes, so these values must never change.
func TestHashesAreStable(t *testing.T) {
	c := netip.MustParseAddrPort("192.0.2.1:4711")
	mapped := netip.AddrPortFrom(netip.MustParseAddr("::ffff:192.0.2.1"), 4711)
	if FlowHash(c) != FlowHash(mapped) || ClientHash(c.Addr()) != ClientHash(mapped.Addr()) {
		t.Error("an IPv4 address and its IPv4-mapped form hash differently")
	}
	if HashFlow.Sum(c) != FlowHash(c) || HashClientIP.Sum(c) != ClientHash(c.Addr()) {
		t.Error("Hash.Sum disagrees with FlowHash or ClientHash")
	}
	if got := [2]uint64{FlowHash(c), ClientHash(c.Addr())}; got != [2]uint64{0xdd818248ddd91609, 0xc66a7454996821d9} {
		t.Errorf("hash values changed: got %#x", got)
	}
	table := NewTable(tableTargets(3, equalWeight), 16)
	if got := fmt.Sprint(table.slots); got != "[0 2 2 1 0 0 1 0 2 1 1 0 2 1 2 0]" {
		t.Error(got)
	}
}

func BenchmarkNewTable(b *testing.B) {
	targets := tableTargets(100, equalWeight)
	for b.Loop() {
		NewTable(targets, 65537)
	}
}

func BenchmarkOrderTwo(b *testing.B) {
	table := NewTable(tableTargets(100, equalWeight), 16381)
	b.ReportAllocs()
	for h := uint64(0); b.Loop(); h++ {
		n := 0
		for range table.Order(h) {
			n++
			if n == 2 {
				break
			}
		}
	}
}
