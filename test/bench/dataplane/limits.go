package main

import (
	"context"
	"slices"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
)

const (
	// These suffixes of a data plane's name select a variant with a quota or without any limits.
	withQuota     = "+quota"
	withoutLimits = "-limits"
	// benchQuota is above the number of open connections but below the number of conntrack entries, so
	// the nftables data plane has to keep counting.
	benchQuota = 10000

	limitRounds  = 30
	limitSamples = 8
	limitSample  = 100 * time.Millisecond
)

// measureLimits compares each data plane's rate of new connections with and without tenant limits.
// The limits do no work for the packets of open connections.
func (b *bench) measureLimits(ctx context.Context) error {
	for _, name := range []string{builtinPlane, nftablesPlane} {
		err := b.withTraffic(ctx, []string{name + withQuota, name + withoutLimits}, func(t *traffic) error { return t.compareLimits(ctx, name) })
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *traffic) compareLimits(ctx context.Context, name string) error {
	with, without := name+withQuota, name+withoutLimits
	var before, after usage
	if err := t.planes[with].call(ctx, "usage", false, &before); err != nil {
		return err
	}
	x, failed, err := t.compare(ctx, with, without, workloads[0], limitRounds, featureBounds)
	if err != nil {
		return err
	}
	if err := t.planes[with].call(ctx, "usage", false, &after); err != nil {
		return err
	}
	left := 1.0
	if name == nftablesPlane {
		// Counting runs in the background and slows both variants, so the ratio alone would hide it.
		share := float64(after.CPU-before.CPU) / float64(after.At-before.At) / float64(len(t.cpus))
		t.results.Note("limits: CPU time that nftables spends counting", "%", 100*share, "of all CPUs; deducted from the ratio")
		left -= share
	}
	x.Median *= left
	x.Low *= left
	x.High *= left
	t.results.AddRatio("limits: new connections through "+name+", with relative to without", x, featureBounds, "")
	t.results.Add("limits: failed requests through "+name, "", float64(failed), report.None(), "")
	return nil
}

// compare measures two variants in n interleaved rounds, or more if the result is undecided. It returns
// the ratio of a to b, and the number of failed requests.
func (t *traffic) compare(ctx context.Context, a, b string, m workload, n int, bounds report.Bounds) (x stats.Interval, failed int, err error) {
	order, results := []string{a, b}, rounds{}
	for report.NeedsRound(x.Count, n, bounds.Evaluate(x)) {
		samples := map[string][]loadResult{}
		for range limitSamples {
			for _, variant := range order {
				r, err := t.runLoad(ctx, variant, m, limitSample)
				if err != nil {
					return x, 0, err
				}
				samples[variant], failed = append(samples[variant], r), failed+r.Failed
			}
			slices.Reverse(order)
		}
		for variant, s := range samples {
			results[variant] = append(results[variant], summarize(m, s))
		}
		slices.Reverse(order)
		x = stats.IntervalOf(stats.Ratios(results.values(a), results.values(b)))
	}
	return x, failed, nil
}
