package dataplanetest

import (
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
)

// balancingScenarios returns the conformance tests for how a data plane chooses a target: by weight, zone and
// client address, and alike on all proxies.
func balancingScenarios() []scenario {
	return []scenario{
		{
			name: "Weights", description: "New connections are distributed across targets by weight", targets: 3,
			requires: func() []service { return []service{web(withWeight(m(1), 1), withWeight(m(2), 3), withWeight(m(3), 0))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1), m(2), m(3)))
				expectShares(w, vip(1, 80), map[string]float64{"m1": 1. / 3, "m2": 1. / 3, "m3": 1. / 3})
				p.apply(web(withWeight(m(1), 1), withWeight(m(2), 3), withWeight(m(3), 0)))
				expectShares(w, vip(1, 80), map[string]float64{"m1": .25, "m2": .75})
				p.apply(web(withWeight(m(1), 0), withWeight(m(2), 0)))
				w.expectTargets(vip(1, 80), 1, 2)
			},
		},
		{
			name: "Zone", description: "Targets in the proxy's zone are preferred while one is available", targets: 3,
			requires: func() []service { return []service{zoned("a", m(1), m(2), m(3))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(zoned("a", m(1), m(2), m(3)))
				w.expectTargets(vip(1, 80), 1, 2)
				p.apply(zoned("a", draining(m(1)), m(2), m(3)))
				w.expectTargets(vip(1, 80), 2)
				p.apply(zoned("a", draining(m(1)), draining(m(2)), m(3)))
				w.expectTargets(vip(1, 80), 3)
				p.apply(zoned("c", m(1), m(2), m(3)))
				w.expectTargets(vip(1, 80), 1, 2, 3)
			},
		},
		{
			name: "Affinity", description: "Client IP affinity survives changes to other targets", targets: 4,
			requires: func() []service { return []service{sticky(m(1), m(2), m(3))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(sticky(m(1), m(2), m(3)))
				// Affinity must not depend on the client's port, so each round uses other ports.
				firstPort := 20000
				reconnect := func() []string {
					firstPort += 150
					return targetsByClient(w, vip(1, 80), 150, firstPort)
				}
				first := reconnect()
				expectAffinity(w, "no change", first, reconnect(), "")
				for range 3 {
					p.apply(sticky(m(1), m(2)))
					expectAffinity(w, "m3 removed", first, reconnect(), "m3")
					p.apply(sticky(m(1), m(2), m(3)))
					expectAffinity(w, "m3 restored", first, reconnect(), "")
				}
				p.apply(sticky(m(1), m(2), draining(m(3))))
				expectAffinity(w, "m3 draining", first, reconnect(), "m3")
				p.apply(sticky(m(1), m(2), m(3), m(4)))
				for i, replier := range reconnect() {
					if replier != first[i] && replier != "m4" {
						w.Errorf("client %d moved from %s to %s when m4 was added", i, first[i], replier)
					}
				}
			},
		},
		{
			name: "SecondProxy", description: "All proxies choose the same target for a given client or flow", targets: 3,
			requires: func() []service { return []service{sticky(m(1), m(2), m(3))} },
			run: func(w *testEnv, p *proxy) {
				other := w.start(w.addHost())
				other.recover(nil)
				firstPort := 20000
				for name, s := range map[string]service{"by client": sticky(m(1), m(2), m(3)), "by flow": web(m(1), m(2), m(3))} {
					p.apply(s)
					other.apply(s)
					firstPort += 100
					w.routeVia(w.hosts[0])
					first := targetsByClient(w, vip(1, 80), 100, firstPort)
					w.routeVia(w.hosts[1])
					expectAffinity(w, name, first, targetsByClient(w, vip(1, 80), 100, firstPort), "")
				}
			},
		},
	}
}

func zoned(zone string, targets ...lb.Target) service {
	for i := range targets {
		targets[i] = inZone(targets[i], map[string]string{"m1": "a", "m2": "a", "m3": "b"}[targets[i].UID])
	}
	s := web(targets...)
	s.pool.Zone = zone
	return s
}

func sticky(targets ...lb.Target) service {
	s := web(targets...)
	s.pool.Hash = lb.HashClientIP
	return s
}

// expectShares opens 600 connections and checks each target's share, with a tolerance of one third.
func expectShares(w *testEnv, to netip.AddrPort, want map[string]float64) {
	w.Helper()
	const n = 600
	got := w.distribution(to, n)
	for replier, share := range want {
		if current := float64(got[replier]) / n; current < share*2/3 || current > share*4/3 {
			w.Errorf("%s got %.2f, want %.2f: %v", replier, current, share, got)
		}
	}
	if len(got) != len(want) {
		w.Errorf("connections per target = %v, want shares %v", got, want)
	}
}

// targetsByClient connects from n fixed client addresses and consecutive ports, and returns the target that
// each one reached. If a port was reset moments ago, the kernel can reuse its conntrack entry and target.
func targetsByClient(w *testEnv, to netip.AddrPort, n, firstPort int) []string {
	w.Helper()
	out := make([]string, n)
	_, err := countResults(n, func(i int) (string, error) {
		c, err := w.connect(netip.AddrPortFrom(client(i).Addr(), uint16(firstPort+i)), to, waitTimeout)
		if err != nil {
			return "", fmt.Errorf("client %d: %w", i, err)
		}
		defer c.abort()
		out[i] = c.target
		return c.target, nil
	})
	w.must(err)
	return out
}

// expectAffinity checks that a client changed its target only if that target was removed.
func expectAffinity(w *testEnv, when string, before, current []string, removed string) {
	w.Helper()
	moved := 0
	for i := range before {
		if (before[i] == removed) == (current[i] == before[i]) {
			moved++
		}
	}
	if moved > 0 {
		w.Errorf("%s: %d of %d clients reached the wrong target", when, moved, len(before))
	}
}
