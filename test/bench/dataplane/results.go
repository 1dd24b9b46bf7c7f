package main

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
)

func (b *bench) print(w io.Writer) error {
	if b.output != report.JSON {
		b.printSamples(w)
	}
	return b.results.Print(w, b.output, map[string]any{"traffic": b.traffic, "changes": b.changes})
}

func (b *bench) printSamples(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(b.traffic) > 0 {
		fmt.Fprintf(w, "Traffic: each value is the median of %d interleaved samples of %s. Fairlead's data planes serve %d frontends.\n\n", b.samples, b.sampleDuration, b.frontends)
		b.roundsTable(t)
		b.summaryTable(t)
	}
	if len(b.changes) > 0 {
		b.changesTable(t)
	}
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

func (b *bench) trafficVerdicts() (verdicts []report.Verdict) {
	for _, m := range workloads {
		r := b.traffic[m.name]
		verdicts = append(verdicts,
			nftablesBounds[m.name].EvaluateRatios(r.values(nftablesPlane), r.values(handwritten)),
			builtinBounds[m.name].EvaluateRatios(r.values(builtinPlane), r.values(haproxy)))
	}
	return verdicts
}

// evaluateTraffic adds the rows of the part traffic, if it has run.
func (b *bench) evaluateTraffic() {
	failed, requests := 0, ""
	for _, m := range workloads {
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
		b.results.AddRatio(m.name+": nftables relative to handwritten rules", x, nftablesBounds[m.name], "")
		for _, c := range []string{nftablesPlane, handwritten} {
			x := stats.IntervalOf(stats.Ratios(r.values(c), r.values(direct)))
			b.results.Note(fmt.Sprintf("%s: %s relative to a direct connection", m.name, c), "", x.Median, fmt.Sprintf("confidence interval %.3f to %.3f", x.Low, x.High))
		}
		x = stats.IntervalOf(stats.Ratios(r.values(builtinPlane), r.values(haproxy)))
		b.results.AddRatio(m.name+": builtin relative to HAProxy in TCP mode", x, builtinBounds[m.name], "")
	}
	b.results.Add("failed requests under load", "", float64(failed), report.None(), requests)
}
