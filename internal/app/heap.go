package app

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"fairlead.dev/fairlead/internal/backoff"
)

const (
	heapSampleInterval = 2 * time.Second
	// samplesPerCollection sets the time between garbage collections that LimitHeapGrowth aims for under
	// load. Each collection scans the whole heap, so frequent ones make a change cost more in a large hub.
	samplesPerCollection = 4
	minHeapGrowth        = 8 << 20 // bytes
	minGCPercent         = 10
	defaultGCPercent     = 100
)

// LimitHeapGrowth adapts the garbage collector to the allocation rate until ctx is done, unless GOGC
// is set. By default, Go lets the heap double between collections. That saves CPU time in a busy
// process, but only wastes memory in one that holds many objects and rarely changes them.
func LimitHeapGrowth(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}

	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/gc/heap/allocs:bytes"},
	}
	var bursts burstDetector
	var allocatedBefore uint64
	current := defaultGCPercent
	for backoff.Sleep(ctx, heapSampleInterval) {
		metrics.Read(samples)
		live, allocated := samples[0].Value.Uint64(), samples[1].Value.Uint64()
		recent := allocated - allocatedBefore
		allocatedBefore = allocated

		next := gcPercent(live, recent)
		if next != current { // Setting it pauses all goroutines.
			debug.SetGCPercent(next)
			current = next
		}
		if bursts.hasEnded(live, recent) {
			debug.FreeOSMemory() // The runtime would keep a part of the burst's memory indefinitely.
		}
	}
}

// burstDetector finds the end of a period of heavy allocation, such as the start of the process.
type burstDetector struct {
	allocated uint64
}

// hasEnded takes the bytes allocated in one interval. It returns true in the first quiet interval after
// busy ones have allocated more than the live heap, so an extra collection costs no more than they did.
func (b *burstDetector) hasEnded(live, recent uint64) bool {
	if recent > minHeapGrowth {
		b.allocated += recent
		return false
	}
	if b.allocated <= live {
		return false
	}

	b.allocated = 0
	return true
}

// gcPercent returns the value of GOGC that suits the bytes that were allocated since the last sample.
func gcPercent(live, recent uint64) int {
	percent := 100 * max(samplesPerCollection*recent, minHeapGrowth) / max(live, 1)
	return int(min(max(percent, minGCPercent), defaultGCPercent))
}
