package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
)

// Every kind of change is measured with every combination of frontend and target count.
var (
	frontendSizes = []int{10, 1000, 10000}
	targetSizes   = []int{3, 50}
	changeKinds   = []change{targetDrained, targetRestored, frontendAdded, frontendRemoved}
)

// changeSample holds the measurements of one configuration change.
type changeSample struct {
	// Effect is how long a configuration change took to become visible to a client. It includes Diff,
	// the time to compute the change. Apply is how long the data plane took to apply the change.
	Effect time.Duration `json:"effect"`
	Apply  time.Duration `json:"apply"`
	Diff   time.Duration `json:"diff"`
	// CPU and DiffCPU are the thread's CPU time in Apply and lb.Diff.
	CPU     time.Duration `json:"cpu"`
	DiffCPU time.Duration `json:"diffCPU"`
	// Relapses counts connections that used the old configuration although an earlier connection had
	// already used the new configuration.
	Relapses int `json:"relapses"`
}

// changeCase holds the results for one data plane and configuration size.
type changeCase struct {
	Plane     string `json:"plane"`
	Frontends int    `json:"frontends"`
	Targets   int    `json:"targets"`
	// Load is how long the data plane took to apply the initial configuration. LoadEffect also
	// includes the time until the last configured port responds.
	Load       time.Duration `json:"load"`
	LoadEffect time.Duration `json:"loadEffect"`
	LoadCPU    time.Duration `json:"loadCPU"`
	// Kernel is the machine-wide growth of kernel memory during the first Apply, in bytes.
	Kernel  int64                     `json:"kernel"`
	RSS     int64                     `json:"rss"`
	Changes map[change][]changeSample `json:"changes"`
	// Messages and Bytes count the nftables netlink notifications caused by one change.
	Messages map[change]int `json:"messages,omitempty"`
	Bytes    map[change]int `json:"bytes,omitempty"`
}

// measureChanges measures the initial load and incremental changes for each data plane and
// configuration size.
func (b *bench) measureChanges(ctx context.Context) error {
	for _, plane := range []string{nftablesPlane, builtinPlane} {
		for _, frontends := range frontendSizes {
			for _, targets := range targetSizes {
				c := &changeCase{Plane: plane, Frontends: frontends, Targets: targets,
					Changes: map[change][]changeSample{}, Messages: map[change]int{}, Bytes: map[change]int{}}
				if err := b.measureCase(ctx, c); err != nil {
					return fmt.Errorf("%s, %d frontends, %d targets: %w", plane, frontends, targets, err)
				}
				b.changes = append(b.changes, c)
				logf("%s, %5d frontends, %2d targets: initial load %s, %s", plane, frontends, targets, c.LoadEffect.Round(time.Microsecond), c.summary())
			}
		}
	}
	return nil
}

// testbed runs a data plane in its own network namespace, between a client and the targets.
type testbed struct {
	*network
	lb            *balancer
	plane, prober *helper
	spec          configSpec
	stops         []func()
}

func (s *testbed) close() {
	for _, stop := range slices.Backward(s.stops) {
		stop()
	}
}

// newTestbed starts a data plane without applying a configuration. servers is the number of server
// processes on each backend host. Each process serves a share of the host's targets.
func newTestbed(ctx context.Context, plane string, frontends, targetCount, servers int) (_ *testbed, err error) {
	s := &testbed{}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if s.network, err = newNetwork(); err != nil {
		return nil, err
	}
	s.stops = append(s.stops, s.network.Close)
	all := targetAddresses(targetCount)
	for i := range len(s.backends) * servers {
		h, err := s.backends[i%len(s.backends)].start("server")
		if err != nil {
			return nil, err
		}
		s.stops = append(s.stops, h.stop)
		p := serveParams{}
		for j := i; j < len(all); j += len(s.backends) * servers {
			p.Identity = append(p.Identity, netip.AddrPortFrom(all[j], identityPort), netip.AddrPortFrom(all[j], identityPort+1))
		}
		if err := h.call(ctx, "serve", p, nil); err != nil {
			return nil, err
		}
	}
	if s.lb, err = s.addBalancer(plane); err != nil {
		return nil, err
	}
	if s.prober, err = s.client.start("probe"); err != nil {
		return nil, err
	}
	s.stops = append(s.stops, s.prober.stop)
	if s.plane, err = s.lb.start("plane"); err != nil {
		return nil, err
	}
	s.stops = append(s.stops, s.plane.stop)
	s.spec = configSpec{Frontends: frontends, Targets: all, Service: s.lb.service, TargetPort: identityPort, PreserveSourceIP: plane == nftablesPlane}
	return s, s.plane.call(ctx, "new", planeParams{plane, s.spec}, nil)
}

// load applies the initial configuration and waits until the last frontend responds.
func (s *testbed) load(ctx context.Context) (applyResult, watchResult, error) {
	a, seen, err := s.applyAndProbe(ctx, watchParams{To: s.spec.last(), Want: true}, "load", empty{})
	if err != nil {
		return a, seen, fmt.Errorf("applying the initial configuration: %w", err)
	}
	if s.lb.Name() == nftablesPlane {
		err = s.lb.setSysctls(conntrackSysctls)
	}
	return a, seen, err
}

// applyAndProbe changes the data plane's configuration and waits until a test connection sees the
// change.
func (s *testbed) applyAndProbe(ctx context.Context, w watchParams, op string, params any) (applyResult, watchResult, error) {
	var a applyResult
	var seen watchResult
	w.From = s.lb.client
	if err := s.prober.call(ctx, "watch", w, nil); err != nil {
		return a, seen, err
	}
	if err := s.plane.call(ctx, op, params, &a); err != nil {
		return a, seen, err
	}
	return a, seen, s.prober.call(ctx, "await", empty{}, &seen)
}

func (b *bench) measureCase(ctx context.Context, c *changeCase) error {
	s, err := newTestbed(ctx, c.Plane, c.Frontends, c.Targets, 1)
	if err != nil {
		return err
	}
	defer s.close()
	// Give the kernel time to free the memory of the previous case.
	if err := sleep(ctx, time.Second); err != nil {
		return err
	}
	kernel := kernelMemory()
	a, seen, err := s.load(ctx)
	if err != nil {
		return err
	}
	c.Load, c.LoadCPU = a.Apply, a.CPU
	c.LoadEffect = max(c.Load, time.Duration(seen.First-a.Start)) // The last frontend may respond before Apply returns.
	if err := sleep(ctx, 300*time.Millisecond); err != nil {
		return err
	}
	c.Kernel = kernelMemory() - kernel
	var u usage
	if err := s.plane.call(ctx, "usage", true, &u); err != nil {
		return err
	}
	c.RSS = u.RSS

	// Before making changes, find client ports that hash to the target that will be drained.
	target := s.spec.Targets[c.Targets/2]
	flows := watchParams{To: s.spec.last(), Target: target}
	find := flowsParams{From: s.lb.client, To: flows.To, Target: target, Count: 64}
	if err := s.prober.call(ctx, "flows", find, &flows.Ports); err != nil {
		return err
	}
	for range b.repeats {
		for _, kind := range changeKinds {
			// The probes reuse client ports, so old conntrack entries would distort the measurement.
			if err := s.lb.flushConntrack(); err != nil {
				return err
			}
			a, seen, err := s.applyAndProbe(ctx, s.watchFor(kind, flows), "change", changeParams{kind, target})
			if err != nil {
				return fmt.Errorf("%s: %w", kind, err)
			}
			c.Changes[kind] = append(c.Changes[kind], changeSample{
				Effect: time.Duration(seen.First - a.Start), Apply: a.Apply, Diff: a.Diff, CPU: a.CPU, DiffCPU: a.DiffCPU, Relapses: seen.Relapses,
			})
		}
	}
	if c.Plane != nftablesPlane {
		return nil
	}
	// Count netlink notifications in a separate pass, because listening for them slows down nftables
	// updates.
	m, err := s.lb.monitor()
	if err != nil {
		return err
	}
	defer m.close()
	for _, kind := range changeKinds {
		if err := s.plane.call(ctx, "change", changeParams{kind, target}, nil); err != nil {
			return err
		}
		if c.Messages[kind], c.Bytes[kind], err = m.count(ctx); err != nil {
			return err
		}
	}
	return nil
}

// watchFor returns the probe parameters that detect the given kind of change.
func (s *testbed) watchFor(kind change, flows watchParams) watchParams {
	switch kind {
	case targetDrained, targetRestored:
		flows.Want = kind == targetRestored
		return flows
	default:
		return watchParams{To: s.spec.extra(), Want: kind == frontendAdded}
	}
}

// kernelMemory returns the sum of unreclaimable slab, vmalloc and per-CPU memory, in bytes.
func kernelMemory() int64 {
	info, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		fatal(err)
	}
	return kilobytes(info, "SUnreclaim", "VmallocUsed", "Percpu") << 10
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// durations returns one measurement, selected by field, from every sample of the given kinds of
// change.
func (c *changeCase) durations(field func(changeSample) time.Duration, kinds ...change) []time.Duration {
	var out []time.Duration
	for _, k := range kinds {
		for _, o := range c.Changes[k] {
			out = append(out, field(o))
		}
	}
	return out
}

func effectOf(o changeSample) time.Duration  { return o.Effect }
func applyOf(o changeSample) time.Duration   { return o.Apply }
func diffOf(o changeSample) time.Duration    { return o.Diff }
func cpuOf(o changeSample) time.Duration     { return o.CPU }
func bothCPUOf(o changeSample) time.Duration { return o.CPU + o.DiffCPU }

func (c *changeCase) summary() string {
	line := "time to take effect (median, maximum):"
	for _, k := range changeKinds {
		e := c.durations(effectOf, k)
		line += fmt.Sprintf("  %s %s, %s", k, stats.Median(e).Round(10*time.Microsecond), slices.Max(e).Round(10*time.Microsecond))
	}
	return line
}

func (b *bench) changesTable(t *tabwriter.Writer) {
	ms := func(d time.Duration) string { return fmt.Sprintf("%.2f", milliseconds(d)) }
	fmt.Fprintln(t, "CHANGE, ms\tFRONTENDS\tTARGETS\tTIME TO EFFECT\tMAX\tAPPLY\tDIFF\tAPPLY CPU\tDIFF CPU\tMESSAGES\tBYTES")
	for _, c := range b.changes {
		fmt.Fprintf(t, "%s: initial load\t%d\t%d\t%s\t\t%s\t\t%s\n", c.Plane, c.Frontends, c.Targets, ms(c.LoadEffect), ms(c.Load), ms(c.LoadCPU))
	}
	for _, k := range changeKinds {
		for _, c := range b.changes {
			e := c.durations(effectOf, k)
			fmt.Fprintf(t, "%s: %s\t%d\t%d\t%s\t%s\t%s\t%s\t%s\t%s\t", c.Plane, k, c.Frontends, c.Targets, ms(stats.Median(e)), ms(slices.Max(e)),
				ms(stats.Median(c.durations(applyOf, k))), ms(stats.Median(c.durations(diffOf, k))), ms(stats.Median(c.durations(cpuOf, k))),
				ms(stats.Median(c.durations(func(o changeSample) time.Duration { return o.DiffCPU }, k))))
			if c.Plane == nftablesPlane {
				fmt.Fprintf(t, "%d\t%d", c.Messages[k], c.Bytes[k])
			}
			fmt.Fprintln(t)
		}
	}
	fmt.Fprintln(t)
	t.Flush()
	fmt.Fprintln(t, "MEMORY, MB\tFRONTENDS\tTARGETS\tKERNEL\tPROCESS")
	for _, c := range b.changes {
		fmt.Fprintf(t, "%s\t%d\t%d\t%.1f\t%.1f\n", c.Plane, c.Frontends, c.Targets, float64(c.Kernel)/1e6, float64(c.RSS)/1e6)
	}
	fmt.Fprintln(t)
	t.Flush()
}

// evaluateChanges adds the rows of the part changes, if it has run.
func (b *bench) evaluateChanges() {
	for _, plane := range []string{nftablesPlane, builtinPlane} {
		var worst, load time.Duration
		var effects []time.Duration
		relapses, first := 0, ""
		cpu, both := map[int][]time.Duration{}, map[int][]time.Duration{}
		for _, c := range b.changes {
			if c.Plane != plane {
				continue
			}
			cpu[c.Frontends] = append(cpu[c.Frontends], c.durations(cpuOf, changeKinds...)...)
			both[c.Frontends] = append(both[c.Frontends], c.durations(bothCPUOf, changeKinds...)...)
			for _, k := range changeKinds {
				for _, o := range c.Changes[k] {
					relapses += o.Relapses
					if relapses > 0 && first == "" {
						first = fmt.Sprintf("first seen after %s, with %d frontends and %d targets", k, c.Frontends, c.Targets)
					}
				}
			}
			if c.Frontends == frontendSizes[len(frontendSizes)-1] {
				load = max(load, c.LoadEffect)
				effects = append(effects, c.durations(effectOf, changeKinds...)...)
				worst = slices.Max(effects)
			}
		}
		if len(cpu) == 0 {
			continue
		}
		smallest, largest := frontendSizes[0], frontendSizes[len(frontendSizes)-1]
		b.results.Add(fmt.Sprintf("%s: time for a change to take effect with %d frontends", plane, largest), "ms", milliseconds(worst), slowestChangeBounds,
			fmt.Sprintf("maximum of %d samples; median %s", len(effects), stats.Median(effects).Round(10*time.Microsecond)))
		b.results.Add(fmt.Sprintf("%s: CPU time of Apply with %d frontends, relative to %d frontends", plane, largest, smallest), "",
			float64(stats.Median(cpu[largest]))/float64(stats.Median(cpu[smallest])), applyCPUGrowthBounds,
			fmt.Sprintf("medians over all kinds of change: %s and %s", stats.Median(cpu[largest]).Round(time.Microsecond), stats.Median(cpu[smallest]).Round(time.Microsecond)))
		b.results.Note(fmt.Sprintf("%s: CPU time of Diff and Apply per change with %d frontends", plane, largest), "ms", milliseconds(stats.Median(both[largest])),
			fmt.Sprintf("%s with %d frontends", stats.Median(both[smallest]).Round(time.Microsecond), smallest))
		b.results.Add(fmt.Sprintf("%s: initial load of %d frontends", plane, largest), "s", load.Seconds(), loadSecondsBounds[plane],
			"until Apply returns and the last frontend responds; maximum over all target counts")
		b.results.Add(plane+": connections that used the old configuration after a change took effect", "", float64(relapses), report.None(), first)
	}
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
