package traffic

import (
	"context"
	"fmt"
	"time"
)

// Before and After are how long Measure records traffic before and after the disruption under test.
const (
	Before = 2 * time.Second
	After  = 5 * time.Second
)

// Measure records traffic around a disruption, such as a proxy restart. It opens the long-lived
// connections, waits for Before, calls event and waits for After. event causes the disruption and
// should return once the system has recovered.
//
// Measure returns one Report per Service, in the order in which they were added. Traffic failures
// appear only in the Reports. The error comes from event, from ctx or from opening the connections.
func (g *Generator) Measure(ctx context.Context, event func(context.Context) error) ([]Report, error) {
	streams := g.snapshot()
	held := make([]*HeldConns, len(streams))
	for i, st := range streams {
		h, err := Hold(ctx, st.service)
		if err != nil {
			return nil, err
		}
		defer h.Close()
		held[i] = h
	}
	from := time.Since(g.start)
	if err := wait(ctx, Before); err != nil {
		return nil, err
	}
	eventErr := event(ctx)
	if eventErr == nil {
		eventErr = wait(ctx, After)
	}
	to := time.Since(g.start)
	lost := make([][]string, len(streams))
	for i, h := range held {
		lost[i] = h.Lost()
		h.Close()
	}
	if err := waitInFlight(ctx, streams, to); err != nil && eventErr == nil {
		eventErr = err
	}
	reports := make([]Report, len(streams))
	for i, st := range streams {
		reports[i] = st.report(g.start, from, to)
		reports[i].Held, reports[i].Lost = st.service.Held, lost[i]
	}
	return reports, eventErr
}

// waitInFlight waits for all requests whose start time is earlier than the argument to. Each
// request finishes within Timeout.
func waitInFlight(ctx context.Context, streams []*stream, to time.Duration) error {
	for _, st := range streams {
		for st.hasInFlight(to) {
			if err := wait(ctx, 20*time.Millisecond); err != nil {
				return err
			}
		}
	}
	return nil
}

func wait(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("measuring: %w", context.Cause(ctx))
	}
}
