package main

import (
	"context"
	"fmt"
	"time"
)

// measureSingles repeatedly measures the creation of a single Service. Before each one, it measures
// the API server's own latency as a baseline.
func (b *bench) measureSingles(ctx context.Context) error {
	echoes, answers, statuses := []time.Duration{}, []time.Duration{}, []time.Duration{}
	counted, most := writes{}, writes{}
	done := b.startProfiles("singles")
	for i := range b.options.singles {
		echo, err := b.echo(ctx, fmt.Sprintf("echo-%02d", i))
		if err != nil {
			return err
		}
		s, err := b.single(ctx, fmt.Sprintf("single-%02d", i))
		if err != nil {
			return err
		}
		echoes, answers, statuses = append(echoes, echo), append(answers, s.answered), append(statuses, s.published)
		if s.writes.total() > most.total() {
			most = s.writes
		}
		for k, c := range s.writes {
			counted[k] += c
		}
	}
	if err := done(); err != nil {
		return err
	}
	n := b.options.singles
	echo := quantile(echoes, 0.5)
	bound := 2*milliseconds(echo) + 50
	b.add(fmt.Sprintf("new Service, %d existing: time until reachable through every proxy, median of %d", b.inPlace, n), "ms", milliseconds(quantile(answers, 0.5)), bound,
		fmt.Sprintf("the bound is twice the API server's median create-to-watch latency of %.1f ms, plus 50 ms", milliseconds(echo)))
	b.add("new Service: time until reachable, 90th percentile", "ms", milliseconds(quantile(answers, 0.9)), 0, fmt.Sprintf("create-to-watch latency: %.1f ms", milliseconds(quantile(echoes, 0.9))))
	b.add("new Service: time until its status has an address, median", "ms", milliseconds(quantile(statuses, 0.5)), 0, "")
	b.add("new Service: time until its status has an address, 90th percentile", "ms", milliseconds(quantile(statuses, 0.9)), 0, "")
	b.add("new Service: API writes, mean", "", float64(counted.total())/float64(n), maxWritesPerChange, counted.per(n))
	b.add("new Service: API writes, maximum", "", float64(most.total()), maxWritesPerChange, most.per(1))
	return nil
}

// measureWatchLatency creates a Service that Fairlead ignores and returns the time until a watch
// delivers it.
func (b *bench) echo(ctx context.Context, name string) (time.Duration, error) {
	began := time.Now()
	if err := b.tenant.API.Create(ctx, service(name, otherClass)); err != nil {
		return 0, fmt.Errorf("creating %s: %w", name, err)
	}
	m, err := b.events.await(ctx, seen, name)
	if err != nil {
		return 0, err
	}
	return m.at.Sub(began), b.deleteAll(ctx, []string{name})
}

// singleResult holds the latencies and API writes of one new Service.
type one struct {
	answered, published time.Duration
	writes              writes
}

// measureSingle creates a Service, waits until it is reachable through every proxy and has an
// address in its status, and deletes it. Writes caused by the deletion are not counted.
func (b *bench) single(ctx context.Context, name string) (one, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	from, err := b.now()
	if err != nil {
		return one{}, err
	}
	began := time.Now()
	if err := b.tenant.API.Create(ctx, service(name, benchClass)); err != nil {
		return one{}, fmt.Errorf("creating %s: %w", name, err)
	}
	grant, err := b.events.await(ctx, granted, name)
	if err != nil {
		return one{}, err
	}
	answered, err := b.answered(ctx, grant.address)
	if err != nil {
		return one{}, err
	}
	p, err := b.events.await(ctx, published, name)
	if err != nil {
		return one{}, err
	}
	// Wait for trailing writes, such as the Event.
	if err := b.settle(ctx, 300*time.Millisecond); err != nil {
		return one{}, err
	}
	w, _, err := b.writesSince(from)
	if err != nil {
		return one{}, err
	}
	if err := b.deleteAll(ctx, []string{name}); err != nil {
		return one{}, err
	}
	// Counts in status fields are updated with a delay. Wait for those writes so that they are not
	// attributed to the next Service.
	return one{answered.Sub(began), p.at.Sub(began), w}, b.settle(ctx, 1200*time.Millisecond)
}
