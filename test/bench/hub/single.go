package main

import (
	"context"
	"fmt"
	"time"
)

// measureSingles repeatedly measures the creation of a single Service. Before each one, it measures
// the API server's own latency as a baseline.
func (b *bench) measureSingles(ctx context.Context) error {
	baselines, latencies, statuses := []time.Duration{}, []time.Duration{}, []time.Duration{}
	counted, largest := writes{}, writes{}
	done := b.startProfiles("singles")
	for i := range b.options.singles {
		baseline, err := b.measureWatchLatency(ctx, fmt.Sprintf("echo-%02d", i))
		if err != nil {
			return err
		}
		s, err := b.measureSingle(ctx, fmt.Sprintf("single-%02d", i))
		if err != nil {
			return err
		}
		baselines, latencies, statuses = append(baselines, baseline), append(latencies, s.reachable), append(statuses, s.published)
		if s.writes.total() > largest.total() {
			largest = s.writes
		}
		for k, c := range s.writes {
			counted[k] += c
		}
	}
	if err := done(); err != nil {
		return err
	}
	n := b.options.singles
	baseline := quantile(baselines, 0.5)
	b.results.Add(fmt.Sprintf("new Service, %d existing: time until reachable through every proxy, median of %d", b.serviceCount, n), "ms", milliseconds(quantile(latencies, 0.5)),
		newServiceBounds(baseline), fmt.Sprintf("the limit is twice the API server's median create-to-watch latency of %.1f ms, plus 50 ms", milliseconds(baseline)))
	b.results.Note("new Service: time until reachable, 90th percentile", "ms", milliseconds(quantile(latencies, 0.9)), fmt.Sprintf("create-to-watch latency: %.1f ms", milliseconds(quantile(baselines, 0.9))))
	b.results.Note("new Service: time until its status has an address, median", "ms", milliseconds(quantile(statuses, 0.5)), "")
	b.results.Note("new Service: time until its status has an address, 90th percentile", "ms", milliseconds(quantile(statuses, 0.9)), "")
	b.results.Add("new Service: API writes, mean", "", float64(counted.total())/float64(n), serviceWritesBounds, counted.formatPer(n))
	b.results.Add("new Service: API writes, maximum", "", float64(largest.total()), serviceWritesBounds, largest.formatPer(1))
	return nil
}

// measureWatchLatency creates a Service that Fairlead ignores and returns the time until a watch
// delivers it.
func (b *bench) measureWatchLatency(ctx context.Context, name string) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	start := time.Now()
	if err := b.tenant.API.Create(ctx, newService(name, otherClass)); err != nil {
		return 0, fmt.Errorf("creating %s: %w", name, err)
	}
	m, err := b.events.await(ctx, serviceCreated, name)
	if err != nil {
		return 0, err
	}
	return m.at.Sub(start), b.deleteAll(ctx, []string{name})
}

// singleResult holds the latencies and API writes of one new Service.
type singleResult struct {
	// These are the times from the creation of the Service until the hub has its LoadBalancer, the
	// LoadBalancer has an address, every proxy answers, and the Service's status has the address.
	synced, allocated, reachable, published time.Duration

	writes writes
}

// measureSingle creates a Service, waits until it is reachable through every proxy and has an
// address in its status, and deletes it. Writes caused by the deletion are not counted.
func (b *bench) measureSingle(ctx context.Context, name string) (singleResult, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	from, err := b.auditOffsets()
	if err != nil {
		return singleResult{}, err
	}
	start := time.Now()
	if err := b.tenant.API.Create(ctx, newService(name, benchClass)); err != nil {
		return singleResult{}, fmt.Errorf("creating %s: %w", name, err)
	}
	creation, err := b.events.await(ctx, loadBalancerCreated, name)
	if err != nil {
		return singleResult{}, err
	}
	allocation, err := b.events.await(ctx, addressAllocated, name)
	if err != nil {
		return singleResult{}, err
	}
	answered, err := b.waitUntilReachable(ctx, allocation.address)
	if err != nil {
		return singleResult{}, err
	}
	p, err := b.events.await(ctx, addressPublished, name)
	if err != nil {
		return singleResult{}, err
	}
	// Wait for API writes that follow the status update, such as the Service's Event.
	if err := b.settle(ctx, 300*time.Millisecond); err != nil {
		return singleResult{}, err
	}
	w, _, err := b.writesSince(from)
	if err != nil {
		return singleResult{}, err
	}
	if err := b.deleteAll(ctx, []string{name}); err != nil {
		return singleResult{}, err
	}

	result := singleResult{
		synced:    creation.at.Sub(start),
		allocated: allocation.at.Sub(start),
		reachable: answered.Sub(start),
		published: p.at.Sub(start),
		writes:    w,
	}
	// The deletion causes delayed status updates. Wait for them, so that they do not count as API
	// writes of the next Service.
	return result, b.settle(ctx, 1200*time.Millisecond)
}
