package app

import "testing"

func TestHeapGrowthFollowsAllocationRate(t *testing.T) {
	for name, c := range map[string]struct {
		live, recent uint64
		want         int
	}{
		"before the first collection": {0, 0, defaultGCPercent},
		"small and idle":              {16 << 20, 0, 50},
		"large and idle":              {500 << 20, 1 << 20, minGCPercent},
		"large and changing":          {500 << 20, 50 << 20, 40},
		"busy":                        {50 << 20, 200 << 20, defaultGCPercent},
	} {
		if got := gcPercent(c.live, c.recent); got != c.want {
			t.Errorf("%s: got GOGC=%d, want %d", name, got, c.want)
		}
	}
}

func TestMemoryIsReturnedOnceAfterBurst(t *testing.T) {
	const live, firstQuietAfterBurst = 100 << 20, 4

	var bursts burstDetector
	for i, megabytes := range []uint64{20, 1, 90, 90, 1, 1} {
		if got, want := bursts.hasEnded(live, megabytes<<20), i == firstQuietAfterBurst; got != want {
			t.Errorf("interval %d: got %t, want %t", i, got, want)
		}
	}
}
