package envoy

import (
	"strconv"
	"testing"
)

func TestOnlyThreadsThatNeverWakeAreHung(t *testing.T) {
	idle := func(interval int) thread { return thread{switches: strconv.Itoa(interval)} }
	busy := func(int) thread { return thread{active: true, switches: "1"} }
	blocked := func(int) thread { return thread{switches: "1"} }

	const never = 1000
	for name, c := range map[string]struct {
		main, worker func(int) thread
		want         int
	}{
		"idle":              {idle, idle, never},
		"busy or throttled": {busy, busy, never},
		"stopped":           {blocked, blocked, allStalledIntervals},
		"deadlocked worker": {idle, blocked, oneStalledIntervals},
	} {
		var d stallDetector
		interval := 0
		for interval < never && !d.isHung(map[string]thread{"1": c.main(interval), "2": c.worker(interval)}) {
			interval++
		}
		expectEqual(t, name, interval, c.want)
	}
}

func TestOnlyCPUTimeWithoutSleepIsSpinning(t *testing.T) {
	var d spinDetector
	before, after := thread{active: true, switches: "1"}, thread{active: true, switches: "2"}
	expectEqual(t, "the first sample", d.isSpinning(before, maxSpin), false)
	expectEqual(t, "throttled", d.isSpinning(before, maxSpin), false)
	expectEqual(t, "busy", d.isSpinning(after, 2*maxSpin), false)
	expectEqual(t, "looping", d.isSpinning(after, 3*maxSpin), true)
}
