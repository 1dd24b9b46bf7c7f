//go:build long

package announce_test

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// attackDuration exceeds the time in which failing connections must be reported.
const attackDuration = 45 * time.Second

func TestPassiveWarningEndsAfterRepair(t *testing.T) {
	e := startPair(t)
	modes := e.exposeModes()
	e.expectOnlyWarnings(e.observe(modes.All(), func() {
		repair, err := e.FailRemoteClient(modes)
		e.must(err)
		for _, r := range modes.All() {
			e.expectWarning(r, lan.RemoteAddress)
		}

		e.must(repair())
		e.must(e.WaitForNoProblems(e.ctx))
	}))
}

func TestPassiveFailoverLastsUntilRepair(t *testing.T) {
	for _, family := range []string{"IPv4", "IPv6"} {
		t.Run(family, func(t *testing.T) {
			e := startWith(t, lan.Options{Dataplane: "nftables", Proxies: 2})
			r := e.expose(e.Remote, "web", "className: layer2, ipFamilies: ["+family+"]")[0]
			repair := e.movesOnce(r, 90*time.Second)

			repair()
			e.settledOwner(r)
			e.waitForOutput("No problems", "status")
		})
	}
}

func TestPassiveChecksResistAttacks(t *testing.T) {
	e := startPair(t)
	routes := e.exposeModes().All()

	e.step("port scan", func(e env) {
		seen := e.observe(routes, func() {
			_, err := e.Scan(e.ctx, attackDuration, routes...)
			e.must(err)
		})
		e.expectOnlyWarnings(seen)
		if len(seen.Warnings) > 0 {
			e.t.Errorf("got the warnings %q, want none", seen.Warnings)
		}
	})
	e.step("SYN flood", func(e env) {
		seen := e.observe(routes, func() {
			_, err := e.Flood(e.ctx, attackDuration, routes...)
			e.must(err)
		})
		e.expectOnlyWarnings(seen)
		// Each new message is an API write. The Route inherits the warning of its LoadBalancer.
		if n := len(seen.Warnings); n == 0 || n > len(routes)+1 {
			e.t.Errorf("got the warnings %q, want some, and at most one per object", seen.Warnings)
		}
		e.must(lan.WaitForResponses(e.ctx, routes))
	})
	e.step("SYN flood without clients", func(e env) {
		stop, err := e.Observe(e.ctx, routes...)
		e.must(err)
		defer stop()

		_, err = e.Flood(e.ctx, attackDuration, routes...)
		e.must(err)
		seen, err := stop()
		e.must(err)
		e.expectOnlyWarnings(seen)
	})
}

func TestPassiveFailoverWithdrawsBGPRoute(t *testing.T) {
	e := start(t, "nftables")
	e.must(e.StartBIRD(e.ctx, lan.BGPPassword, false))
	routes := e.expose(e.Remote, "web", "className: bgp")
	e.must(e.WaitForPaths(e.ctx, 3))

	clients := traffic.NewGenerator()
	defer clients.Stop()
	clients.Add(e.ctx, traffic.Service{Name: "clients", Routes: routes, Rate: 15})

	repair := e.inject(e.Target, lan.ForwardedPacketsLost(e.Proxies[0]))
	e.must(e.WaitForPaths(e.ctx, 2))
	e.must(lan.WaitForResponses(e.ctx, routes))

	repair()
	e.must(e.WaitForPaths(e.ctx, 3))
}

func TestBlockedClientChangesNothing(t *testing.T) {
	e := startWith(t, lan.Options{Dataplane: "nftables", Proxies: 2})
	routes := e.expose(e.Remote, "web", "className: layer2")
	stop, err := e.Observe(e.ctx, routes...)
	e.must(err)
	defer stop()

	for _, p := range e.Proxies {
		e.inject(p.Host, lan.Firewall("forward", "ip saddr "+lan.RemoteAddress+" drop"))
	}
	clients := traffic.NewGenerator()
	defer clients.Stop()
	clients.Add(e.ctx, traffic.Service{Name: "blocked", Routes: routes, Rate: 5})
	time.Sleep(attackDuration)

	seen, err := stop()
	e.must(err)
	e.expectOnlyWarnings(seen)
}

func TestPathFaultSurvivesRestart(t *testing.T) {
	e := startWith(t, lan.Options{Dataplane: "nftables", Proxies: 2})
	r := e.expose(e.Remote, "web", "className: layer2")[0]
	faulty := e.settledOwner(r)
	repair := e.movesOnce(r, 20*time.Second)

	e.must(faulty.Kill())
	e.must(faulty.Start())
	for began := time.Now(); time.Since(began) < 20*time.Second; {
		if e.owner(r, nil) == faulty {
			t.Fatal("the faulty proxy took the address back")
		}
	}

	repair()
	e.owner(r, is(faulty))
}
