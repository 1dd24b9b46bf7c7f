package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"
)

// result is a measured value and its upper bound. A zero Bound is not printed.
type result struct {
	Name     string  `json:"name"`
	Measured float64 `json:"measured"`
	Bound    float64 `json:"bound,omitempty"`
	Unit     string  `json:"unit"`
	// Details explains how the result's limit was chosen, or what the measured value consists of.
	Details string `json:"because,omitempty"`
	Pass    bool   `json:"pass"`
}

func (b *bench) add(name, unit string, measured, bound float64, details string) {
	b.record(result{name, measured, bound, unit, details, bound == 0 || measured <= bound})
}

// record prints a result immediately, so that a later failure does not lose it.
func (b *bench) record(f result) {
	if !f.Pass {
		b.failures = append(b.failures, fmt.Errorf("benchmark result exceeds its limit: %s", f.Name))
	}
	if b.options.output != "json" {
		fmt.Println(f)
	} else if err := json.NewEncoder(os.Stdout).Encode(f); err != nil {
		b.failures = append(b.failures, fmt.Errorf("printing %q: %w", f.Name, err))
	}
}

// String formats the result as one line.
func (f result) String() string {
	status, value := "", fmt.Sprintf("%.4g", f.Measured)
	if f.Unit != "" {
		value += " " + f.Unit
	}
	if f.Bound != 0 {
		status = "ok"
		value += fmt.Sprintf(", at most %.4g", f.Bound)
	}
	if !f.Pass {
		status = "MISSED"
	}
	if f.Details != "" {
		value += " (" + f.Details + ")"
	}
	return fmt.Sprintf("%-6s %s = %s", status, f.Name, value)
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// quantile returns the nearest-rank q-quantile of ds, or 0 if ds is empty.
func quantile(ds []time.Duration, q float64) time.Duration {
	if len(ds) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(ds))
	return sorted[min(len(sorted)-1, int(q*float64(len(sorted))))]
}
