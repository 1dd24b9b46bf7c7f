package main

import (
	"context"
	"fmt"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/test/framework/traffic"
)

// measureBursts measures creating many Services at once: from a single client, as kubectl does, and
// from parallel clients.
func (b *bench) measureBursts(ctx context.Context) error {
	for _, clients := range []int{1, concurrency} {
		if err := b.measureBurst(ctx, clients); err != nil {
			return err
		}
	}
	return nil
}

// measureBurst creates many Services and waits until all are reachable through every proxy. For
// comparison, it also times the creation of Services that Fairlead ignores.
func (b *bench) measureBurst(ctx context.Context, clients int) error {
	n, name := b.options.burst, fmt.Sprintf("burst of %d Services, %d clients", b.options.burst, clients)
	if clients == 1 {
		name = fmt.Sprintf("burst of %d Services, 1 client", n)
	}
	before, cpuBefore, err := b.measureBaseline(ctx, "before", clients)
	if err != nil {
		return err
	}
	if err := b.settle(ctx, time.Second); err != nil {
		return err
	}
	from, err := b.auditOffsets()
	if err != nil {
		return err
	}
	done := b.startProfiles(fmt.Sprintf("burst-%d", clients))
	cpuFrom, start := b.readCPUTimes(), time.Now()
	s, err := b.createAndWait(ctx, numberedNames(fmt.Sprintf("burst-%d", clients), n), clients)
	if err != nil {
		return err
	}
	cpuBurst, cpuAnswered := b.readCPUTimes().since(cpuFrom), s.used.since(cpuFrom)
	if err := done(); err != nil {
		return err
	}
	b.serviceCount += n
	counted, _, err := b.writesSince(from)
	if err != nil {
		return err
	}
	if err := b.settle(ctx, time.Second); err != nil {
		return err
	}
	after, cpuAfter, err := b.measureBaseline(ctx, "after", clients)
	if err != nil {
		return err
	}
	baseline := (before + after) / 2
	b.results.Note(name+": time until all are reachable through every proxy", "s", s.reachable.Sub(start).Seconds(), "")
	b.results.Note(name+": time until reachable, relative to the baseline", "times", s.reachable.Sub(start).Seconds()/baseline.Seconds(),
		fmt.Sprintf("baseline: creating %d Services that Fairlead ignores took %.2f s before and %.2f s after the burst", n, before.Seconds(), after.Seconds()))
	b.results.Note(name+": time until all are created", "s", s.created.Sub(start).Seconds(), "")
	b.results.Note(name+": time until all have an address in their status", "s", s.published.Sub(start).Seconds(), "")
	b.results.Note(name+": failed requests after the address was published", "", float64(s.failed), "one request per Service and proxy")
	b.results.Add(name+": API writes per Service", "", float64(counted.total())/float64(n), burstWritesBounds, counted.formatPer(n))
	b.results.Note(name+": CPU time until all are reachable", "s", cpuAnswered.total().Seconds(), cpuAnswered.String())
	b.results.Note(name+": CPU time until all have an address", "s", cpuBurst.total().Seconds(),
		fmt.Sprintf("out of %.2f s available on %d CPUs: %s", s.published.Sub(start).Seconds()*float64(runtime.NumCPU()), runtime.NumCPU(), cpuBurst))
	b.results.Note(name+": mean CPU time of the baseline", "s", (cpuBefore.total()+cpuAfter.total()).Seconds()/2, cpuAfter.String())
	own := cpuTimes{}
	for _, p := range b.fairleadProcesses() {
		own[p.Name()] = cpuBurst[p.Name()]
	}
	b.results.Add(name+": Fairlead's share of the CPU time", "%", 100*own.total().Seconds()/cpuBurst.total().Seconds(), burstCPUPercentBounds,
		fmt.Sprintf("out of %.2f s used until all Services have an address: %s", cpuBurst.total().Seconds(), own))
	return nil
}

// measureBaseline returns the elapsed time and CPU time needed to create a burst of Services that
// Fairlead ignores. It deletes the Services afterwards.
func (b *bench) measureBaseline(ctx context.Context, prefix string, clients int) (time.Duration, cpuTimes, error) {
	all := numberedNames(prefix, b.options.burst)
	from := b.readCPUTimes()
	took, err := b.createAll(ctx, all, otherClass, clients)
	if err != nil {
		return 0, nil, err
	}
	used := b.readCPUTimes().since(from)
	return took, used, b.deleteAll(ctx, all)
}

// serveResult records when a Service was created, became reachable through every proxy, and got an
// address in its status. For several Services, it holds the latest of each time. failed counts the
// requests that failed immediately after the status update.
type serveResult struct {
	created, reachable, published time.Time
	failed                        int
	err                           error
	// used is the cumulative CPU time of each process when the last Service became reachable.
	used cpuTimes
}

// createAndWait creates the named Services and waits until all are reachable and have an address in
// their status. It starts probing each address as soon as the manager allocates it.
func (b *bench) createAndWait(ctx context.Context, all []string, clients int) (serveResult, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	ends := make(chan serveResult, len(all))
	var waiting atomic.Int64
	waiting.Store(int64(len(all)))
	for _, name := range all {
		go func() { ends <- b.waitForService(ctx, name, &waiting) }()
	}
	_, err := b.createAll(ctx, all, benchClass, clients)
	if err != nil {
		return serveResult{}, err
	}
	last := serveResult{created: time.Now()}
	for range all {
		s := <-ends
		if s.err != nil {
			return serveResult{}, s.err
		}
		last.failed += s.failed
		if s.reachable.After(last.reachable) {
			last.reachable = s.reachable
		}
		if s.published.After(last.published) {
			last.published = s.published
		}
		if s.used != nil {
			last.used = s.used
		}
	}
	return last, nil
}

// waitForService waits until one Service is reachable and has an address in its status. waiting
// counts the Services that are not reachable yet.
func (b *bench) waitForService(ctx context.Context, name string, waiting *atomic.Int64) (s serveResult) {
	allocation, err := b.events.await(ctx, addressAllocated, name)
	if err != nil {
		return serveResult{err: err}
	}
	if s.reachable, s.err = b.waitUntilReachable(ctx, allocation.address); s.err != nil {
		return s
	}
	if waiting.Add(-1) == 0 {
		s.used = b.readCPUTimes()
	}
	p, err := b.events.await(ctx, addressPublished, name)
	if err != nil {
		return serveResult{err: err}
	}
	s.published = p.at
	for _, proxy := range b.Proxies {
		if _, err := traffic.Request(ctx, netip.AddrPortFrom(proxy.BindAddress(p.address), port), "/"); err != nil {
			s.failed++
		}
	}
	return s
}

// waitUntilReachable probes an address through all proxies in parallel until each has responded. It
// returns the time of the last response.
func (b *bench) waitUntilReachable(ctx context.Context, a netip.Addr) (time.Time, error) {
	errs := make([]error, len(b.Proxies))
	var all sync.WaitGroup
	for i, p := range b.Proxies {
		all.Go(func() {
			for {
				_, errs[i] = traffic.Request(ctx, netip.AddrPortFrom(p.BindAddress(a), port), "/")
				if errs[i] == nil {
					return
				}
				select {
				case <-ctx.Done():
					return
				case <-time.After(2 * time.Millisecond):
				}
			}
		})
	}
	all.Wait()
	for _, err := range errs {
		if err != nil {
			return time.Time{}, fmt.Errorf("probing %s: %w", a, err)
		}
	}
	return time.Now(), nil
}

// fill creates Services until the cluster has the number set by -in-place.
func (b *bench) fill(ctx context.Context) error {
	if n := b.options.inPlace - b.serviceCount; n > 0 {
		if _, err := b.createAndWait(ctx, numberedNames("fill", n), concurrency); err != nil {
			return err
		}
		b.serviceCount += n
	}
	return b.settle(ctx, 2*time.Second)
}
