package main

import (
	"context"
	"net/netip"

	"fairlead.dev/fairlead/internal/announce/relay"
	"fairlead.dev/fairlead/test/bench/report"
)

const (
	// withRelay is the suffix of the variant whose host has the rules of a relay ring.
	withRelay   = "+relay"
	relayRounds = 15
)

// installRelay adds the host to a ring. No packet reaches the other member, because the host knows
// all connections.
func (b *balancer) installRelay(addresses int) error {
	ring := relay.New(netip.PrefixFrom(b.client, 24).Masked(), 1, "lo")
	defer ring.Close()
	for a := b.service; addresses > 0; a, addresses = a.Next(), addresses-1 {
		ring.Set(a, true)
	}

	settings := relay.Settings{Hops: []relay.Hop{{Address: b.client.Next(), MAC: "02:00:00:00:00:01"}}}
	return b.Do(func() error { return ring.Sync(settings) })
}

// measureRelay compares forwarding through nftables with and without the relay rules.
func (b *bench) measureRelay(ctx context.Context) error {
	return b.withTraffic(ctx, []string{nftablesPlane + withRelay, nftablesPlane}, func(t *traffic) error {
		for _, m := range workloads {
			x, failed, err := t.compare(ctx, nftablesPlane+withRelay, nftablesPlane, m, relayRounds, featureBounds)
			if err != nil {
				return err
			}
			t.results.AddRatio("relay: "+m.name+", with relative to without", x, featureBounds, "")
			t.results.Add("relay: failed requests, "+m.name, "", float64(failed), report.None(), "")
		}
		return nil
	})
}
