package main

import (
	"bytes"
	"os"
	"slices"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
)

// continueAfter records an error that fails the benchmark, but does not prevent the next measurement.
func (b *bench) continueAfter(err error) {
	if err != nil {
		b.progress("continuing after an error: %v", err)
		b.failures = append(b.failures, err)
	}
}

func (b *bench) saveProgress() {
	if err := b.saveResults(); err != nil {
		logf("failed to save the results: %v", err)
	}
}

// saveResults writes the file that -results names, if any.
func (b *bench) saveResults() error {
	if b.options.results == "" {
		return nil
	}
	var text bytes.Buffer
	if err := b.results.Print(&text, report.JSON, b.samples); err != nil {
		return err
	}
	return os.WriteFile(b.options.results, text.Bytes(), 0o644)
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
