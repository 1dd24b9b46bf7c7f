package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"fairlead.dev/fairlead/test/framework/stats"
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

// record prints and saves a result immediately, so that a later failure does not lose it.
func (b *bench) record(f result) {
	b.results = append(b.results, f)
	if !f.Pass {
		b.failures = append(b.failures, fmt.Errorf("benchmark result exceeds its limit: %s", f.Name))
	}
	if b.options.output != "json" {
		fmt.Println(f)
	} else if err := json.NewEncoder(os.Stdout).Encode(f); err != nil {
		b.failures = append(b.failures, fmt.Errorf("printing %q: %w", f.Name, err))
	}
	b.saveProgress()
}

// ratioResult judges a ratio that must not exceed bound.
func ratioResult(name string, ratio stats.Interval, bound float64, details string) result {
	verdict := stats.AtMost(bound).Judge(ratio)
	return result{
		Name:     name,
		Measured: ratio.Median,
		Bound:    bound,
		Details:  fmt.Sprintf("%.2f to %.2f in %d rounds, %s; %s", ratio.Low, ratio.High, ratio.Count, verdict, details),
		Pass:     verdict == stats.Met && ratio.Low > 0,
	}
}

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

// String formats the result as one line.
func (f result) String() string {
	value := f.format(f.Measured)
	if f.Bound != 0 {
		value += ", at most " + f.format(f.Bound)
	}
	if f.Details != "" {
		value += " (" + f.Details + ")"
	}
	return fmt.Sprintf("%-6s %s = %s", f.status(), f.Name, value)
}

func (f result) format(value float64) string {
	number := fmt.Sprintf("%.4g", value)
	if value >= 1000 {
		number = fmt.Sprintf("%.0f", value)
	}
	return strings.TrimSpace(number + " " + f.Unit)
}

func (f result) status() string {
	switch {
	case !f.Pass:
		return "MISSED"
	case f.Bound != 0:
		return "ok"
	}
	return ""
}

// printTable repeats the results of -fleet without their details.
func (b *bench) printTable() error {
	if !b.options.fleet || b.options.output != "text" {
		return nil
	}

	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nMEASUREMENT\tRESULT\tAT MOST\t")
	for _, r := range b.results {
		bound := ""
		if r.Bound != 0 {
			bound = r.format(r.Bound)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", r.Name, r.format(r.Measured), bound, r.status())
	}
	return table.Flush()
}

// saveResults writes the file that -results names, if any.
func (b *bench) saveResults() error {
	if b.options.results == "" {
		return nil
	}
	text, err := json.MarshalIndent(map[string]any{"results": b.results, "sizes": b.samples}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(b.options.results, append(text, '\n'), 0o644)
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
