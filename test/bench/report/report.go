// Package report evaluates and prints the results of all benchmarks.
//
// A row can have a goal and a limit. The goal is what Fairlead should reach, and is only printed.
// The limit lies just beyond the recorded result and its noise. A benchmark fails if a result is
// beyond its limit, or is missing.
package report

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/bench/stats"
)

// Report collects the rows of one run. The zero value is ready to use.
type Report struct {
	// IsTrial is true if the run has other sizes or fewer samples than those for which the limits
	// were set. Only missing results and the limits that hold at every size can then fail it.
	IsTrial bool
	// Progress, if set, receives each row at once, so that a later crash does not lose it.
	Progress io.Writer

	rows []row
}

type row struct {
	name, unit, details string
	// result has a Count of 1 for a single value.
	result  stats.Interval
	bounds  Bounds
	verdict Verdict
}

// Note adds a value without a goal or a limit.
func (r *Report) Note(name, unit string, value float64, details string) {
	r.Add(name, unit, value, Bounds{}, details)
}

// Add adds a single value.
func (r *Report) Add(name, unit string, value float64, bounds Bounds, details string) {
	r.add(row{name: name, unit: unit, details: details, result: single(value), bounds: bounds})
}

// AddRatio adds the median of a ratio from several rounds.
func (r *Report) AddRatio(name string, ratio stats.Interval, bounds Bounds, details string) {
	r.add(row{name: name, details: details, result: ratio, bounds: bounds})
}

// AddFailures adds how many of some attempts failed. Without attempts, the result is missing.
func (r *Report) AddFailures(name string, failed, attempts int, bounds Bounds, details string) {
	next := row{name: name, unit: fmt.Sprint("of ", attempts), details: details, bounds: bounds}
	if attempts > 0 {
		next.result = single(float64(failed))
	}
	r.add(next)
}

func single(value float64) stats.Interval {
	return stats.Interval{Median: value, Low: value, High: value, Count: 1}
}

func (r *Report) add(next row) {
	next.verdict = next.bounds.Evaluate(next.result)
	isCompared := next.verdict.Limit == Within || next.verdict.Limit == Regressed
	if isCompared && r.IsTrial && !next.bounds.atEverySize {
		next.verdict.Limit = NotApplied
	}

	r.rows = append(r.rows, next)
	if r.Progress != nil {
		fmt.Fprintf(r.Progress, "%s: %s\n", next.name, next.resultText())
	}
}

// Err returns an error for each row that fails the benchmark. A run without rows also fails.
func (r *Report) Err() error {
	if len(r.rows) == 0 {
		return errors.New("nothing was measured")
	}

	var errs []error
	for _, row := range r.rows {
		switch row.verdict.Limit {
		case Missing:
			errs = append(errs, fmt.Errorf("%s: got %s, which is not a valid measurement", row.name, row.resultText()))
		case Regressed:
			errs = append(errs, fmt.Errorf("%s: got %s, but the limit is %s", row.name, row.resultText(), row.limitText()))
		}
	}
	return errors.Join(errs...)
}

// Check logs the table of a Go benchmark, and fails it if Err returns an error.
func (r *Report) Check(b testing.TB) {
	b.Helper()
	var table strings.Builder
	err := errors.Join(r.writeTable(&table), r.Err())
	b.Log("\n" + table.String())
	if err != nil {
		b.Error(err)
	}
}

// IsAnyFlagSet reports whether the command line sets one of the named flags.
func IsAnyFlagSet(names ...string) bool {
	found := false
	flag.Visit(func(f *flag.Flag) {
		if slices.Contains(names, f.Name) {
			found = true
		}
	})
	return found
}
