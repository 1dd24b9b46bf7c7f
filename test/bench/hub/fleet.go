package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
	"fairlead.dev/fairlead/test/framework/fleet"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// goalLoadBalancers is the size to which results are extrapolated.
const goalLoadBalancers = 100_000

// fleetPlan describes how the fleet grows. The first pool gets half of the LoadBalancers, and is
// measured alone. The other pools then join, and grow in three steps.
type fleetPlan struct {
	tenants, pools, loadBalancers int
	// firstTenants is the number of tenants in the first pool.
	firstTenants int
	// baseline is the number of LoadBalancers in the small hub.
	baseline int
	// samples is the number of Services that are timed at each size.
	samples int
}

func newFleetPlan(o options) fleetPlan {
	plan := fleetPlan{
		tenants:       o.tenants,
		pools:         o.pools,
		loadBalancers: o.loadBalancers,
		firstTenants:  min(50, o.tenants/o.pools),
		baseline:      min(1000, o.loadBalancers/4),
		samples:       21,
	}
	if o.quick {
		plan.samples = 5
	}
	return plan
}

func (p fleetPlan) firstPoolSize() int { return p.loadBalancers / 2 }

// sizes returns the sizes at which the whole fleet is measured. At the first, every tenant has a
// LoadBalancer, so that the sizes differ in nothing else.
func (p fleetPlan) sizes() []int {
	smallest := p.firstPoolSize() + p.tenants - p.firstTenants
	return []int{smallest, (smallest + p.loadBalancers) / 2, p.loadBalancers}
}

// fleetSample holds the measurements at one size.
type fleetSample struct {
	Tenants       int `json:"tenants"`
	Pools         int `json:"pools"`
	LoadBalancers int `json:"loadBalancers"`
	// NewService is the time until a new Service answers, and Baseline that until a watch of the
	// tenant cluster delivers a Service. The latter shows how busy the machine is.
	NewService stats.Interval `json:"newServiceMilliseconds"`
	Baseline   stats.Interval `json:"baselineMilliseconds"`
	// Memory is the largest resident set size while the Services were timed. ProxyMemory is for the
	// first pool.
	ManagerMemory   float64 `json:"managerMB"`
	ProxyMemory     float64 `json:"proxyMB"`
	APIServerMemory float64 `json:"apiServerMB"`
	// ProxyExecutable is the part of ProxyMemory that maps the executable, and that the kernel can reclaim.
	ProxyExecutable float64 `json:"proxyExecutableMB"`
}

// fleetBench holds the state of the -fleet benchmark.
type fleetBench struct {
	*tenantSimulator
	plan fleetPlan
	// small and alone are the samples of the first pool, at its baseline and its full size.
	small, alone fleetSample
}

func (b *bench) measureFleet(ctx context.Context) error {
	ctx, stopAgents := context.WithCancel(ctx)
	defer stopAgents()
	simulator, err := b.newSimulator(ctx)
	if err != nil {
		return err
	}
	f := &fleetBench{tenantSimulator: simulator, plan: newFleetPlan(b.options)}
	defer f.close()

	for _, step := range []struct {
		description string
		do          func(context.Context) error
		// isRequired is true if the later steps are meaningless without this one.
		isRequired bool
	}{
		{description: "filling the first pool", do: f.measureFirstPool, isRequired: true},
		{description: "measuring the idle first pool", do: f.measureIdle},
		{description: "adding the other pools and their tenants", do: f.addOtherPools, isRequired: true},
		{description: "filling the other pools", do: f.measureGrowth},
		{description: "measuring the idle fleet", do: f.measureIdleFleet},
		{description: "measuring a node update", do: f.measureNode},
		{description: "restarting the hub's API server", do: f.measureHubRestart},
	} {
		b.progress("%s", step.description)
		err := step.do(ctx)
		b.saveProgress()
		if err == nil {
			continue
		}

		err = fmt.Errorf("%s: %w", step.description, err)
		if step.isRequired || ctx.Err() != nil {
			return err
		}
		b.continueAfter(err)
	}
	return nil
}

func (f *fleetBench) measureFirstPool(ctx context.Context) (err error) {
	// Keep the real tenant in the first pool, like the simulated ones in theirs.
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: f.tenant.Name()}}
	patch := client.RawPatch(types.MergePatchType, []byte(`{"spec": {"classes": ["edge", "bench"]}}`))
	if err := f.Hub.API.Patch(ctx, tenant, patch); err != nil {
		return fmt.Errorf("restricting the classes of Tenant %s: %w", tenant.Name, err)
	}

	size := f.plan.firstPoolSize()
	f.serviceCount = 1 // The Service of the web example.
	if err := f.addPool(ctx, fleet.ProxyPool, f.plan.firstTenants, size); err != nil {
		return err
	}
	f.small, err = f.growTo(ctx, f.tenants, f.plan.baseline)
	if err != nil {
		return err
	}
	f.alone, err = f.growTo(ctx, f.tenants, size)
	if err != nil {
		return err
	}

	f.results.Add(fmt.Sprintf("proxy memory, %d LoadBalancers in its pool", size), "MB", f.alone.ProxyMemory, firstPoolMemoryBounds,
		fmt.Sprintf("resident set size, of which %.0f MB map the executable", f.alone.ProxyExecutable))
	return nil
}

func (f *fleetBench) addOtherPools(ctx context.Context) error {
	perTenant := (f.plan.loadBalancers-f.created)/(f.plan.tenants-len(f.tenants)) + 1
	for f.pools < f.plan.pools {
		pool := fmt.Sprintf("pool-%d", f.pools+1)
		tenants := (f.plan.tenants - len(f.tenants)) / (f.plan.pools - f.pools)
		if err := f.addPool(ctx, pool, tenants, tenants*perTenant); err != nil {
			return err
		}
		if err := f.StartPool(ctx, pool); err != nil {
			return err
		}
	}
	return nil
}

// measureGrowth reports the largest size that the fleet reaches, even if that is not the planned one.
func (f *fleetBench) measureGrowth(ctx context.Context) error {
	samples, err := f.growOtherPools(ctx)
	if len(samples) > 0 {
		f.reportLargest(samples[len(samples)-1])
	}
	if len(samples) == len(f.plan.sizes()) {
		f.reportExtrapolations(samples)
	}
	return err
}

func (f *fleetBench) growOtherPools(ctx context.Context) (samples []fleetSample, _ error) {
	for _, size := range f.plan.sizes() {
		if f.isOutOfTime() {
			break
		}
		sample, err := f.growTo(ctx, f.tenants[f.plan.firstTenants:], size)
		if err != nil {
			return samples, err
		}
		samples = append(samples, sample)

		if f.options.growFor > 0 { // The first size has no limit, so that every tenant gets a LoadBalancer.
			f.growUntil = f.started.Add(f.options.growFor)
		}
	}

	if f.created < f.plan.loadBalancers {
		return samples, fmt.Errorf("-grow-for ended at %d of %d LoadBalancers", f.created, f.plan.loadBalancers)
	}
	return samples, nil
}

func (f *fleetBench) reportLargest(last fleetSample) {
	size := last.LoadBalancers
	f.results.Note(fmt.Sprintf("fleet of %d tenants in %d pools: programmed LoadBalancers", last.Tenants, last.Pools), "", float64(size), "")

	name := fmt.Sprintf("new Service, %d LoadBalancers: time until it answers, relative to %d", size, f.small.LoadBalancers)
	details := fmt.Sprintf("%.1f against %.1f ms; the tenant's API server alone took %.1f against %.1f ms",
		last.NewService.Median, f.small.NewService.Median, last.Baseline.Median, f.small.Baseline.Median)
	f.results.AddRatio(name, f.latencyGrowth(last.NewService), latencyGrowthBounds, details)

	f.results.Add(fmt.Sprintf("proxy memory, %d more LoadBalancers in other pools", size-f.alone.LoadBalancers), "MB", last.ProxyMemory,
		fleetProxyMemoryBounds(f.alone.ProxyMemory), fmt.Sprintf("%.0f MB without them", f.alone.ProxyMemory))
	f.results.Add(fmt.Sprintf("manager memory, %d LoadBalancers", size), "MB", last.ManagerMemory, fleetManagerMemoryBounds, "resident set size")
}

// latencyGrowth divides a latency by that in the small hub. One hub cannot alternate between two sizes,
// so the samples are not paired, and the interval combines the extremes of both.
func (f *fleetBench) latencyGrowth(latency stats.Interval) stats.Interval {
	small := f.small.NewService
	return stats.Interval{
		Median: latency.Median / small.Median,
		Low:    latency.Low / small.High,
		High:   latency.High / small.Low,
		Count:  latency.Count,
	}
}

// needsSample reports whether to time another Service. Only the full fleet has a goal.
func (f *fleetBench) needsSample(latencies []float64) bool {
	if f.created < f.plan.loadBalancers || f.isOutOfTime() {
		return len(latencies) < f.plan.samples
	}
	verdict := latencyGrowthBounds.Evaluate(f.latencyGrowth(stats.IntervalOf(latencies)))
	return report.NeedsRound(len(latencies), f.plan.samples, verdict)
}

func (f *fleetBench) reportExtrapolations(samples []fleetSample) {
	latency := extrapolate(samples, func(s fleetSample) float64 { return s.NewService.Median })
	f.results.Note(fmt.Sprintf("new Service, extrapolated to %d LoadBalancers", goalLoadBalancers), "ms", latency,
		"has no limit, because extrapolation multiplies the noise of the medians")

	memory := extrapolate(samples, func(s fleetSample) float64 { return s.ManagerMemory })
	f.results.Add(fmt.Sprintf("manager memory, extrapolated to %d LoadBalancers", goalLoadBalancers), "MB", memory, extrapolatedMemoryBounds,
		fmt.Sprintf("least squares over %d sizes from %d to %d", len(samples), samples[0].LoadBalancers, f.created))
}

// extrapolate continues from the last sample to goalLoadBalancers, with the slope of a least-squares
// line. A negative slope is noise, and counts as zero.
func extrapolate(samples []fleetSample, value func(fleetSample) float64) float64 {
	var meanSize float64
	for _, s := range samples {
		meanSize += float64(s.LoadBalancers) / float64(len(samples))
	}

	var covariance, variance float64
	for _, s := range samples {
		offset := float64(s.LoadBalancers) - meanSize
		covariance += offset * value(s)
		variance += offset * offset
	}

	last := samples[len(samples)-1]
	return value(last) + max(0, covariance/variance)*float64(goalLoadBalancers-last.LoadBalancers)
}

// growTo adds LoadBalancers to the tenants until the hub has size, and measures the hub.
func (f *fleetBench) growTo(ctx context.Context, tenants []*simulatedTenant, size int) (fleetSample, error) {
	sample := fleetSample{Tenants: len(f.tenants), Pools: f.pools}
	filled, err := f.fill(ctx, tenants, size)
	if err != nil {
		return sample, err
	}
	sample.LoadBalancers = f.created
	f.progress("%d LoadBalancers are programmed; CPU seconds: %s; writes for each: %s", f.created, filled.used, filled.writes.formatPer(filled.count))

	runtime.GC() // Keep the collection of the simulated tenants' garbage out of the samples.
	var baselines, synced, allocated, latencies []float64
	start, cpuBefore := time.Now(), f.readCPUTimes()
	for i := 0; f.needsSample(latencies); i++ {
		baseline, err := f.measureWatchLatency(ctx, fmt.Sprintf("echo-%d-%d", size, i))
		if err != nil {
			return sample, err
		}
		single, err := f.measureSingle(ctx, fmt.Sprintf("single-%d-%d", size, i))
		if err != nil {
			return sample, err
		}
		baselines = append(baselines, milliseconds(baseline))
		synced = append(synced, milliseconds(single.synced))
		allocated = append(allocated, milliseconds(single.allocated))
		latencies = append(latencies, milliseconds(single.reachable))
		if err := f.sampleMemory(&sample); err != nil {
			return sample, err
		}
	}
	sample.Baseline = stats.IntervalOf(baselines)
	sample.NewService = stats.IntervalOf(latencies)

	f.samples = append(f.samples, sample)
	f.saveProgress()
	f.progress("a new Service answers in %.1f ms (%.1f to %.1f); manager %.0f MB, proxy %.0f MB",
		sample.NewService.Median, sample.NewService.Low, sample.NewService.High, sample.ManagerMemory, sample.ProxyMemory)
	f.progress("its LoadBalancer exists after %.1f ms, and has an address after %.1f ms; CPU seconds in %s: %s",
		stats.Median(synced), stats.Median(allocated), time.Since(start).Round(time.Second), f.readCPUTimes().since(cpuBefore))
	return sample, nil
}

func (f *fleetBench) sampleMemory(sample *fleetSample) error {
	peaks := map[int]*float64{
		f.Manager.Process.PID(): &sample.ManagerMemory,
		f.Hub.APIServer().PID(): &sample.APIServerMemory,
	}
	for _, p := range f.Proxies {
		peaks[p.Process.PID()] = &sample.ProxyMemory
	}

	for pid, peak := range peaks {
		resident, err := residentBytes(pid)
		if err != nil {
			return err
		}
		*peak = max(*peak, float64(resident)/(1<<20))
	}

	mapped, err := memoryBytes(f.Proxies[0].Process.PID(), "RssFile")
	sample.ProxyExecutable = float64(mapped) / (1 << 20)
	return err
}

// measureIdleFleet measures what idle agents cost the hub, for at most a minute.
func (f *fleetBench) measureIdleFleet(ctx context.Context) error {
	period := min(f.options.idlePeriod, time.Minute)
	done := f.startProfiles("idle-fleet")
	before := f.readCPUTimes()
	requestsBefore := f.countRequests()
	_, err := f.sampleCPUUsage(ctx, period)
	used := f.readCPUTimes().since(before)
	requests := f.countRequests() - requestsBefore
	if err := errors.Join(err, done()); err != nil {
		return err
	}

	name := fmt.Sprintf("idle, %d tenants: ", len(f.tenants))
	f.results.Note(name+"requests of an agent per minute", "", float64(requests)/float64(len(f.tenants))/period.Minutes(), "")
	f.results.Note(name+"CPU usage of the manager", "cores", used[f.Manager.Name].Seconds()/period.Seconds(), "")
	f.results.Note(name+"CPU usage of the hub's API server", "cores", used[f.Hub.APIServer().Name()].Seconds()/period.Seconds(),
		fmt.Sprintf("CPU seconds in %s: %s", period, used))
	return nil
}
