package lb

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Adding, removing or reweighting a target must not move clients between two other targets.
func TestClientIPTableMovesOnlySlotsOfChangedTarget(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		targets := drawTargets(t, 12)
		if len(targets) == 0 {
			return
		}
		for i := range targets {
			targets[i].Weight = max(targets[i].Weight, 1)
		}
		size := rapid.IntRange(1, 300).Draw(t, "size")
		i := rapid.IntRange(0, len(targets)-1).Draw(t, "changes")
		next := slices.Clone(targets)
		if weight := rapid.SampledFrom([]int{0, 1, 2, 3, 256}).Draw(t, "new weight"); weight > 0 {
			next[i].Weight = weight
		} else {
			next = slices.Delete(next, i, i+1)
		}
		a, b := HashClientIP.NewTable(targets, size), HashClientIP.NewTable(next, size)
		for h := range uint64(size) {
			x, y := a.Lookup(h), b.Lookup(h)
			if y < 0 {
				continue // The only target was removed.
			}
			if was, now := targets[x].Key(), next[y].Key(); was != now && was != targets[i].Key() && now != targets[i].Key() {
				t.Fatalf("slot %d moved from %v to %v, but only %v changed", h, was, now, targets[i].Key())
			}
		}
	})
}

func TestClientIPRetryOrderMatchesRebuiltTable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		targets := drawTargets(t, 8)
		for i := range targets {
			targets[i].Weight = max(targets[i].Weight, 1)
		}
		table := HashClientIP.NewTable(targets, 101)
		h := rapid.Uint64().Draw(t, "hash")
		left := slices.Clone(targets)
		for i := range table.Order(h) {
			now := HashClientIP.NewTable(left, 101).Lookup(h)
			if left[now].Key() != targets[i].Key() {
				t.Fatalf("Order yielded %v, but a table without the earlier targets selects %v", targets[i].Key(), left[now].Key())
			}
			left = slices.Delete(left, now, now+1)
		}
		if len(left) > 0 {
			t.Fatalf("Order omitted targets %v", left)
		}
	})
}

func TestClientIPTableIgnoresTargetOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		targets := drawTargets(t, 12)
		shuffled := rapid.Permutation(targets).Draw(t, "shuffled")
		a, b := HashClientIP.NewTable(targets, 97), HashClientIP.NewTable(shuffled, 97)
		if !slices.Equal(keys(a, targets), keys(b, shuffled)) {
			t.Fatal("shuffling the targets changed the table")
		}
		h := rapid.Uint64().Draw(t, "hash")
		first := a.Lookup(h)
		for i := range a.Order(h) {
			if i != first {
				t.Fatalf("Lookup() = %d, but Order starts with %d", first, i)
			}
			break
		}
	})
}

// Each target's share of slots must match its weight within four standard deviations.
func TestClientIPTableRespectsWeights(t *testing.T) {
	for name, weight := range map[string]func(int) int{
		"equal":            equalWeight,
		"weighted":         func(i int) int { return 1 + i%4 },
		"one large weight": func(i int) int { return 1 + 99*max(0, 1-i) },
		"one zero weight":  func(i int) int { return min(i, 1) },
		"all zero weights": func(int) int { return 0 },
	} {
		const size = 65537
		targets := tableTargets(20, weight)
		total := 0.0
		for _, m := range targets {
			total += float64(m.Weight)
		}
		got := make([]int, len(targets))
		table := HashClientIP.NewTable(targets, size)
		for h := range uint64(size) {
			got[table.Lookup(h)]++
		}
		for i, m := range targets {
			share := float64(m.Weight) / total
			if total == 0 {
				share = 1.0 / float64(len(targets))
			}
			want := size * share
			if off := math.Abs(float64(got[i]) - want); off > 4*math.Sqrt(want*(1-share))+1e-9 {
				t.Errorf("%s: target %d with weight %d has %d slots, want %.0f", name, i, m.Weight, got[i], want)
			}
		}
	}
}

func TestCostMatchesLog2(t *testing.T) {
	for _, x := range []uint64{1, 2, 3, 1 << 20, 1<<63 - 1, 1 << 63, 0xdeadbeefdeadbeef, 1<<64 - 1} {
		want := 64 - math.Log2(float64(x))
		if got := float64(cost(x)) / (1 << 32); math.Abs(got-want) > 1e-8 {
			t.Errorf("%d: got %v, want %v", x, got, want)
		}
	}
}

func BenchmarkClientTable(b *testing.B) {
	for _, n := range []int{3, 50, 100} {
		for name, weight := range map[string]func(int) int{"equal": equalWeight, "weighted": func(i int) int { return 1 + i%4 }} {
			targets := tableTargets(n, weight)
			b.Run(fmt.Sprintf("%d targets %s", n, name), func(b *testing.B) {
				for b.Loop() {
					HashClientIP.NewTable(targets, 65537)
				}
			})
		}
	}
}
