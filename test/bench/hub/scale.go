package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// Parameters of the -scale benchmark.
const (
	// scaleSamples is the number of Services timed per measurement, enough to average out garbage
	// collections.
	scaleSamples = 20
	// idleSamplePeriod is how long idle CPU usage is sampled. That baseline is subtracted from the
	// CPU time measured for creating and deleting Services.
	idleSamplePeriod = 20 * time.Second
)

// measureScale fills the hub with simulated tenants and runs the measurements selected by -parts.
func (b *bench) measureScale(ctx context.Context) error {
	if b.options.parts == "nodes" { // This part does not need the simulated tenants.
		return b.measureManyNodes(ctx)
	}
	ctx, stopAgents := context.WithCancel(ctx)
	defer stopAgents()
	h, err := b.newSimulator(ctx)
	if err != nil {
		return err
	}
	defer h.close()
	if err := h.addPool(ctx, fleet.ProxyPool, b.options.tenants, b.options.loadBalancers); err != nil {
		return err
	}
	if err := h.measureSizes(ctx); err != nil {
		return err
	}
	for _, part := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"rest", h.measureIdle},
		{"restarts", h.measureRestart},
		{"flood", h.measureFlood},
		{"nodes", b.measureManyNodes},
	} {
		if !b.isSelected(part.name) {
			continue
		}
		logf("       %s", part.name)
		if err := part.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", part.name, err)
		}
	}
	return nil
}

// measureSizes measures the cost of adding a Service, first with few LoadBalancers in the hub and
// then with many.
func (h *tenantSimulator) measureSizes(ctx context.Context) error {
	var fills []*fillResult
	var costs []time.Duration
	var written []writes
	full := h.options.loadBalancers
	small := min(1000, full)
	for _, size := range slices.Compact([]int{small, full}) {
		f, err := h.fill(ctx, h.tenants, size)
		if err != nil {
			return err
		}
		h.addFill(size, f, fills)
		fills = append(fills, f)
		if !h.isSelected("more") {
			continue
		}
		cpu, writes, err := h.measureSinglesAtScale(ctx, size)
		if err != nil {
			return err
		}
		costs, written = append(costs, cpu), append(written, writes)
	}
	if len(costs) == 2 {
		each := func(w writes) float64 { return float64(w.total()) / scaleSamples }
		h.results.Add(fmt.Sprintf("new Service, %d LoadBalancers: CPU time of manager, agent and proxies, relative to %d", full, small), "",
			costs[1].Seconds()/costs[0].Seconds(), serviceCPUGrowthBounds,
			fmt.Sprintf("%.1f against %.1f ms; includes deletion, excludes idle usage", milliseconds(costs[1]), milliseconds(costs[0])))
		h.results.Add(fmt.Sprintf("new Service, %d LoadBalancers: API writes", full), "", each(written[1]), serviceWritesBounds,
			fmt.Sprintf("with %d LoadBalancers: %.1f; %s", small, each(written[0]), written[1].formatPer(scaleSamples)))
	}
	for name, p := range h.fairleadProcesses() {
		if strings.HasPrefix(name, "agent") {
			continue
		}
		rss, err := residentBytes(p.PID())
		if err != nil {
			return err
		}
		bounds := proxyMemoryBounds
		if p == h.Manager.Process {
			bounds = managerMemoryBounds
		}
		h.results.Add(fmt.Sprintf("%s, %d LoadBalancers: memory", name, full), "MB", float64(rss)/(1<<20), bounds, "resident set size")
	}
	return nil
}

// addFill reports the cost of creating a batch of LoadBalancers that brings their total to size.
// The cost per LoadBalancer must stay close to that of the first batch, before[0], if there is one.
func (b *bench) addFill(size int, f *fillResult, before []*fillResult) {
	name := fmt.Sprintf("%d tenants, from %d to %d LoadBalancers", b.options.tenants, size-f.count, size)
	b.results.Note(name+": time until all are programmed", "s", f.elapsed.Seconds(), fmt.Sprintf("simulated tenants without API servers; CPU seconds: %s", f.used))
	for what, processes := range map[string][]string{"manager": {"manager"}, "both proxies": {b.Proxies[0].Name, b.Proxies[1].Name}} {
		title := name + ": CPU time of " + what + " per LoadBalancer"
		cost := milliseconds(f.cpuPerLoadBalancer(processes...))
		b.results.Note(title, "ms", cost, "")
		if len(before) > 0 {
			first := milliseconds(before[0].cpuPerLoadBalancer(processes...))
			b.results.Add(title+", relative to the first batch", "", cost/first, fillCPUGrowthBounds, "")
		}
	}

	written := float64(f.writes.total()) / float64(f.count)
	b.results.Note(name+": API writes per LoadBalancer", "", written, f.writes.formatPer(f.count))
	if len(before) > 0 {
		first := float64(before[0].writes.total()) / float64(before[0].count)
		b.results.Add(name+": API writes per LoadBalancer, minus those of the first batch", "", written-first, fillExtraWritesBounds, "")
	}
}

// fairleadProcesses returns the manager, agent and proxy processes by name.
func (b *bench) fairleadProcesses() map[string]*testkit.Process {
	out := map[string]*testkit.Process{"manager": b.Manager.Process, "agent": b.tenant.Agent.Process}
	for _, p := range b.Proxies {
		out[p.Name] = p.Process
	}
	return out
}

func (b *bench) fairleadCPUTime() (sum time.Duration) {
	for _, p := range b.fairleadProcesses() {
		sum += processCPUTime(p.PID())
	}
	return sum
}

// residentBytes returns the resident set size of a process.
func residentBytes(pid int) (int64, error) { return memoryBytes(pid, "VmRSS") }

// memoryBytes returns a field of /proc/PID/status.
func memoryBytes(pid int, field string) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, field+":"); ok {
			var kilobytes int64
			_, err := fmt.Sscan(rest, &kilobytes)
			return kilobytes << 10, err
		}
	}
	return 0, fmt.Errorf("process %d has exited: its status has no %s", pid, field)
}

// measureSinglesAtScale creates and deletes scaleSamples Services, one at a time. It returns
// Fairlead's mean CPU time per Service and the API writes for all of them.
func (b *bench) measureSinglesAtScale(ctx context.Context, size int) (cpu time.Duration, counted writes, err error) {
	var baselines, latencies []time.Duration
	counted = writes{}
	idle, err := b.sampleCPUUsage(ctx, idleSamplePeriod)
	if err != nil {
		return 0, nil, err
	}
	done := b.startProfiles(fmt.Sprintf("more-%d", size))
	for i := range scaleSamples {
		baseline, err := b.measureWatchLatency(ctx, fmt.Sprintf("echo-%d-%d", size, i))
		if err != nil {
			return 0, nil, err
		}
		from, start := b.fairleadCPUTime(), time.Now()
		s, err := b.measureSingle(ctx, fmt.Sprintf("more-%d-%d", size, i))
		if err != nil {
			return 0, nil, err
		}
		cpu += b.fairleadCPUTime() - from - time.Duration(idle*float64(time.Since(start)))
		baselines, latencies = append(baselines, baseline), append(latencies, s.reachable)
		for k, n := range s.writes {
			counted[k] += n
		}
	}
	if err := done(); err != nil {
		return 0, nil, err
	}
	baseline := quantile(baselines, 0.5)
	b.results.Add(fmt.Sprintf("new Service, %d LoadBalancers: time until reachable through every proxy, median of %d", size, scaleSamples), "ms", milliseconds(quantile(latencies, 0.5)),
		newServiceBounds(baseline), fmt.Sprintf("the limit is twice the API server's median create-to-watch latency of %.1f ms, plus 50 ms", milliseconds(baseline)))
	return cpu / scaleSamples, counted, nil
}

// measureIdle measures CPU usage and API writes while nothing changes.
func (h *tenantSimulator) measureIdle(ctx context.Context) error {
	if err := h.awaitReservations(ctx, h.options.idlePeriod+time.Minute); err != nil {
		return err
	}
	if err := h.settle(ctx, 10*time.Second); err != nil {
		return err
	}
	from, err := h.auditOffsets()
	if err != nil {
		return err
	}
	logf("       measuring idle usage for %s", h.options.idlePeriod)
	done, before := h.startProfiles("rest"), h.readCPUTimes()
	share, err := h.sampleCPUUsage(ctx, h.options.idlePeriod)
	if err := errors.Join(err, done()); err != nil {
		return err
	}
	all := h.readCPUTimes().since(before)
	w, _, err := h.writesSince(from)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("idle, %d LoadBalancers", h.created)
	h.results.Add(name+": API writes excluding Leases", "", float64(w.total()), report.None(), w.formatPer(1))
	h.results.Add(name+": CPU usage of manager, agent and proxies", "% of a core", 100*share, idleCPUPercentBounds,
		fmt.Sprintf("CPU seconds in %s: %s", h.options.idlePeriod, all))
	return nil
}

// awaitReservations waits until no AddressPool has a reservation that ends within period. The address of a
// deleted Service stays reserved for some minutes, and the manager then updates the pool's status.
func (b *bench) awaitReservations(ctx context.Context, period time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, allocator.DefaultReservation+waitTimeout)
	defer cancel()
	return poll.Until(ctx, time.Second, "reservations to end", func(ctx context.Context) error {
		pools := &v1alpha1.AddressPoolList{}
		if err := b.Hub.API.List(ctx, pools); err != nil {
			return err
		}
		for _, pool := range pools.Items {
			for _, reserved := range pool.Status.Reserved {
				if time.Until(reserved.Until.Time) < period {
					return fmt.Errorf("%s is reserved until %s", reserved.Address, reserved.Until)
				}
			}
		}
		return nil
	})
}

// sampleCPUUsage sleeps for d and returns the mean CPU usage of the Fairlead processes, in cores.
func (b *bench) sampleCPUUsage(ctx context.Context, d time.Duration) (float64, error) {
	start, before := time.Now(), b.fairleadCPUTime()
	select {
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	case <-time.After(d):
	}
	return (b.fairleadCPUTime() - before).Seconds() / time.Since(start).Seconds(), nil
}

// measureRestart times how long a restarted proxy needs to accept connections.
func (h *tenantSimulator) measureRestart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	served, err := h.sampleFrontends(ctx)
	if err != nil {
		return err
	}
	proxy := h.Proxies[1]
	if err := proxy.Stop(ctx); err != nil {
		return err
	}
	start := time.Now()
	if err := proxy.Start(); err != nil {
		return err
	}
	for _, a := range served {
		if err := waitForListener(ctx, netip.AddrPortFrom(proxy.BindAddress(a.Addr()), a.Port())); err != nil {
			return err
		}
	}
	h.results.Note(fmt.Sprintf("cold start of %s, %d LoadBalancers: time until it accepts connections", proxy.Name, h.options.loadBalancers), "s", time.Since(start).Seconds(), "sampled on three LoadBalancers")
	return nil
}
