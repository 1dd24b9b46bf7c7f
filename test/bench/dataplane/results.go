package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"fairlead.dev/fairlead/test/framework/stats"
)

// benchResult is a measured value and the threshold that it must meet.
type benchResult struct {
	Name     string  `json:"name"`
	Measured float64 `json:"measured"`
	Unit     string  `json:"unit"`
	// Operator says how the result must compare with Bound: "≥" or "≤". It is empty for
	// informational results.
	Operator string  `json:"must,omitempty"`
	Bound    float64 `json:"bound"`
	// Details explains how Bound was chosen or how Measured was computed.
	Details string `json:"because,omitempty"`
	Pass    bool   `json:"pass"`
}

// note records an informational result, which has no pass or fail threshold.
func (b *bench) note(name, unit string, measured float64, details string) {
	b.results = append(b.results, benchResult{Name: name, Measured: measured, Unit: unit, Details: details, Pass: true})
}

func (b *bench) atLeast(name, unit string, measured, bound float64, details string) {
	b.results = append(b.results, benchResult{name, measured, unit, "≥", bound, details, measured >= bound})
}

func (b *bench) atMost(name, unit string, measured, bound float64, details string) {
	b.results = append(b.results, benchResult{name, measured, unit, "≤", bound, details, measured <= bound})
}

// addRatio records a ratio from interleaved rounds. details may be empty.
func (b *bench) addRatio(name string, x stats.Interval, goal stats.Goal, details string) {
	result := benchResult{Name: name, Measured: x.Median, Operator: "≥", Bound: goal.Bound}
	if goal.IsMaximum {
		result.Operator = "≤"
	}
	interval := fmt.Sprintf("median of %d interleaved rounds, %.1f%% confidence interval %.3f to %.3f",
		x.Count, 100*x.Confidence, x.Low, x.High)
	result.Details = cmp.Or(details, interval)

	verdict := goal.Judge(x)
	result.Pass = verdict == stats.Met
	if verdict == stats.Undecided {
		result.Details += "; undecided"
	}
	b.results = append(b.results, result)
}

// report prints all measurements. It returns an error if any result misses its threshold.
func (b *bench) report(w io.Writer, format string) error {
	b.evaluateTraffic()
	b.evaluateChanges()
	var missed []string
	for _, f := range b.results {
		if !f.Pass {
			missed = append(missed, f.Name)
		}
	}
	var err error
	if format == "json" {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		err = e.Encode(map[string]any{"traffic": b.traffic, "changes": b.changes, "figures": b.results})
	} else {
		err = b.tables(w)
	}
	if err == nil && len(missed) > 0 {
		err = fmt.Errorf("%d results violate their bounds: %q", len(missed), missed)
	}
	return err
}

func (b *bench) tables(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(b.traffic) > 0 {
		fmt.Fprintf(w, "Traffic: each value is the median of %d interleaved samples of %s. Fairlead's data planes serve %d frontends.\n\n", b.samples, b.sampleDuration, b.frontends)
		b.roundsTable(t)
		b.summaryTable(t)
	}
	if len(b.changes) > 0 {
		b.changesTable(t)
	}
	fmt.Fprintln(t, "RESULT\tMEASURED\tBOUND\t\tDETAILS")
	for _, f := range b.results {
		bound, status := "", ""
		if f.Operator != "" {
			bound, status = fmt.Sprintf("%s %.4g %s", f.Operator, f.Bound, f.Unit), "met"
			if !f.Pass {
				status = "MISSED"
			}
		}
		fmt.Fprintf(t, "%s\t%.4g %s\t%s\t%s\t%s\n", f.Name, f.Measured, f.Unit, bound, status, f.Details)
	}
	return t.Flush()
}

func (b *bench) roundsTable(t *tabwriter.Writer) {
	for _, m := range workloads {
		r := b.traffic[m.name]
		fmt.Fprintf(t, "ROUND\t%s, %s:\t", m.name, m.unit)
		for _, c := range variants[1:] {
			fmt.Fprintf(t, "%s\t", c)
		}
		fmt.Fprintf(t, "%s/%s\t%s/%s\t\n", nftablesPlane, handwritten, builtinPlane, haproxy)
		for i := range r[direct] {
			fmt.Fprintf(t, "%d\t%s %.0f\t", i+1, direct, r[direct][i].Value)
			for _, c := range variants[1:] {
				fmt.Fprintf(t, "%.0f\t", r[c][i].Value)
			}
			fmt.Fprintf(t, "%.3f\t%.3f\t\n", r[nftablesPlane][i].Value/r[handwritten][i].Value, r[builtinPlane][i].Value/r[haproxy][i].Value)
		}
		fmt.Fprintln(t)
		t.Flush()
	}
}

func (b *bench) summaryTable(t *tabwriter.Writer) {
	fmt.Fprintln(t, "WORKLOAD\tVIA\tMEDIAN\tRANGE\tPAIRED RATIO TO DIRECT\tP50 µs\tP99 µs\tFAILED")
	for _, m := range workloads {
		r := b.traffic[m.name]
		for _, c := range variants {
			v := r.values(c)
			to := stats.IntervalOf(stats.Ratios(v, r.values(direct)))
			var p50, p99 []int64
			failed := 0
			for _, s := range r[c] {
				p50, p99, failed = append(p50, s.P50), append(p99, s.P99), failed+s.Failed
			}
			fmt.Fprintf(t, "%s\t%s\t%.0f %s\t%.0f to %.0f\t%.3f [%.3f, %.3f]\t%d\t%d\t%d\n", m.name, c, stats.IntervalOf(v).Median, m.unit,
				slices.Min(v), slices.Max(v), to.Median, to.Low, to.High, stats.Median(p50), stats.Median(p99), failed)
		}
	}
	fmt.Fprintln(t)
	t.Flush()
}

// trafficGoals returns the goals for nftables and builtin under the workload with the given index.
func trafficGoals(index int) (toHandwritten, toHAProxy stats.Goal) {
	builtinBounds := []float64{0.6, 0.7, 0.9}
	return stats.AtLeast(0.95), stats.AtLeast(builtinBounds[index])
}

func (b *bench) trafficVerdicts() (verdicts []stats.Verdict) {
	for i, m := range workloads {
		r := b.traffic[m.name]
		toHandwritten, toHAProxy := trafficGoals(i)
		verdicts = append(verdicts,
			toHandwritten.JudgeRatios(r.values(nftablesPlane), r.values(handwritten)),
			toHAProxy.JudgeRatios(r.values(builtinPlane), r.values(haproxy)))
	}
	return verdicts
}

// evaluateTraffic summarizes the traffic measurements and checks them against the benchmark's
// thresholds.
func (b *bench) evaluateTraffic() {
	failed, requests := 0, ""
	for i, m := range workloads {
		r := b.traffic[m.name]
		if len(r) == 0 {
			return
		}
		for _, c := range variants {
			for _, s := range r[c] {
				failed += s.Failed
				if s.Failed > 0 && requests == "" {
					requests = "first failure via " + c + ": " + s.Failure
				}
			}
		}
		x := stats.IntervalOf(stats.Ratios(r.values(nftablesPlane), r.values(handwritten)))
		toHandwritten, toHAProxy := trafficGoals(i)
		b.addRatio(m.name+": nftables relative to handwritten rules", x, toHandwritten, "")
		b.atLeast(m.name+": nftables relative to handwritten rules, upper confidence limit", "", x.High, 0.98, "")
		for _, c := range []string{nftablesPlane, handwritten} {
			x := stats.IntervalOf(stats.Ratios(r.values(c), r.values(direct)))
			b.note(fmt.Sprintf("%s: %s relative to a direct connection", m.name, c), "", x.Median, fmt.Sprintf("confidence interval %.3f to %.3f", x.Low, x.High))
		}
		x = stats.IntervalOf(stats.Ratios(r.values(builtinPlane), r.values(haproxy)))
		b.addRatio(m.name+": builtin relative to HAProxy in TCP mode", x, toHAProxy, "")
	}
	b.atMost("failed requests under load", "", float64(failed), 0, requests)
}
