package envoy

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// leftoversSuffix names a file beside the socket directory, where Envoy cannot write.
const leftoversSuffix = "-leftovers.json"

// leftovers holds the counters that removed Routes have left in Envoy. If such a Route returns before
// they are evicted, its earlier traffic must not count again. A file keeps them across proxy restarts.
type leftovers struct {
	path     string
	counters map[telemetry.Series]telemetry.Counters
}

// loadLeftovers reads the counters of removed Routes that an earlier proxy process saved, so that their traffic does
// not count again if the Routes return. It starts without any if the file is missing or invalid.
func loadLeftovers(path string) *leftovers {
	l := &leftovers{path: path, counters: map[telemetry.Series]telemetry.Counters{}}
	var samples []telemetry.Sample
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &samples) != nil {
		return l
	}

	for _, sample := range samples {
		l.counters[sample.Series] = sample.Counters
	}
	return l
}

// subtract returns the traffic of the current Routes from all of Envoy's samples. Envoy keeps the counters of a
// removed Route until it evicts them, so a Route that returns under the same name would count its old traffic
// again. subtract saves those values (the leftovers), and deducts them later. It does not modify samples.
func (l *leftovers) subtract(samples []telemetry.Sample, routes map[lb.ObjectRef]bool) ([]telemetry.Sample, error) {
	// There are four samples for each Route with traffic, so a needless copy would be a large part of the proxy's memory.
	isLeftOver := func(sample telemetry.Sample) bool { return !routes[sample.Object] }
	if len(l.counters) == 0 && !slices.ContainsFunc(samples, isLeftOver) {
		return slices.Clip(samples), nil
	}

	current := make([]telemetry.Sample, 0, len(samples))
	remaining := map[telemetry.Series]telemetry.Counters{}
	for _, sample := range samples {
		if !routes[sample.Object] {
			remaining[sample.Series] = sample.Counters
			continue
		}

		leftover := l.counters[sample.Series]
		own := sample.Counters.Since(leftover)
		if own != sample.Counters { // Otherwise there is no leftover, or it has been evicted.
			remaining[sample.Series] = leftover
		}
		if own != (telemetry.Counters{}) {
			current = append(current, telemetry.Sample{Series: sample.Series, Counters: own})
		}
	}

	if err := l.replace(remaining); err != nil {
		return nil, fmt.Errorf("saving the counters of removed Routes: %w", err)
	}
	return current, nil
}

// replace sets the counters of removed Routes, and saves them atomically for the next proxy process if they have
// changed.
func (l *leftovers) replace(counters map[telemetry.Series]telemetry.Counters) error {
	if maps.Equal(counters, l.counters) {
		return nil
	}
	l.counters = counters

	var samples []telemetry.Sample
	for series, c := range counters {
		samples = append(samples, telemetry.Sample{Series: series, Counters: c})
	}
	temporary := l.path + ".new"
	if err := os.WriteFile(temporary, []byte(toJSON(samples)), 0o600); err != nil {
		return err
	}
	return os.Rename(temporary, l.path)
}
