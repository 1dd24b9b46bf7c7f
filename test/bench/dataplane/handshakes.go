package main

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/test/bench/report"
)

// These suffixes of a data plane's name turn its passive health checks on and off. With either, the
// listeners of builtin get private ports, like those for HTTP.
const (
	withHandshakes    = "+handshakes"
	withoutHandshakes = "-handshakes"
)

// measureHandshakes measures the cost of sampling handshakes and of reading their results.
func (b *bench) measureHandshakes(ctx context.Context) error {
	n := counterRounds
	if b.quick {
		n = b.rounds
	}

	for _, name := range []string{builtinPlane, nftablesPlane} {
		with, without := name+withHandshakes, name+withoutHandshakes
		err := b.withTraffic(ctx, []string{with, without}, func(t *traffic) error {
			for _, w := range workloads[:2] {
				x, failed, err := t.compare(ctx, with, without, w, n, featureBounds)
				if err != nil {
					return err
				}
				title := fmt.Sprintf("passive health checks: %s through %s", w.name, name)
				b.results.AddRatio(title+", with relative to without", x, featureBounds, "")
				b.results.Add(title+", failures", "", float64(failed), report.None(), "")
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// pollHandshakes reads the results as often as the proxy does, until the process exits.
func pollHandshakes(counter dataplane.HandshakeCounter) {
	for range time.Tick(time.Second) {
		if _, err := counter.Handshakes(); err != nil {
			fatal(err)
		}
	}
}
