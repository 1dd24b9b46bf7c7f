package main

import (
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// deathDelay is the time between a change of the targets and the next event.
const deathDelay = 5 * time.Second

// direct counts the connections that direct forwarding loses.
func (b *bench) direct() {
	must(b.AddNodes(b.ctx, 5))
	must(b.SetNodes(b.ctx, lan.Nodes{Serving: []int{1, 2, 3}}))
	routes := value(b.ExposeNodes(b.ctx, "direct", clusterv1.ForwardingDirect, "className: layer2"))
	control := value(b.ExposeNodes(b.ctx, "control", clusterv1.ForwardingNAT, "className: layer2"))

	change := func(nodes lan.Nodes) {
		must(b.SetNodes(b.ctx, nodes, routes...))
		time.Sleep(deathDelay)
	}

	b.addDeath("direct: the announcing host dies", routes, report.None(), func() {})
	b.addDeath("control: the same with masquerading", control, report.Control(held), func() {})

	b.addLosses("direct: targets are added, drained and replaced", report.None(), routes, func() {
		change(lan.Nodes{Serving: []int{1, 2, 3, 4}})
		change(lan.Nodes{Serving: []int{2, 3, 4}, Draining: []int{1}})
		change(lan.Nodes{Serving: []int{3, 4, 5}})
	})

	owner := value(b.Owner(b.ctx, routes[0].Address.Addr(), nil))
	b.addLosses("direct: planned move and return after a target change", report.None(), routes, func() {
		change(lan.Nodes{Serving: []int{1, 2, 3}, Draining: []int{4}})
		b.drainAndReturn(owner)()
		b.waitForOwner(routes[0], owner)
	})

	replaceTargets := func() { change(lan.Nodes{Serving: []int{3, 4, 5}, Draining: []int{1}}) }
	b.addDeath(fmt.Sprintf("direct: the announcing host dies %s after a target change", deathDelay), routes, lostAfterChangeBounds, replaceTargets)

	for _, p := range b.Proxies {
		value(lan.Shell(p.Host, lan.Firewall("input", "tcp dport 7980 drop").Cause))
	}
	restoreTargets := func() { change(lan.Nodes{Serving: []int{1, 2, 3}, Draining: []int{4}}) }
	b.addDeath("control: the same while the proxies cannot share flows", routes, report.Control(lostAfterChangeBounds.Goal+1), restoreTargets)
}

// addDeath powers off the host that announces a route after calling prepare, and adds a row with the
// lost connections. It then powers the host on again.
func (b *bench) addDeath(event string, routes []traffic.Route, bounds report.Bounds, prepare func()) {
	owner := value(b.Owner(b.ctx, routes[0].Address.Addr(), nil))
	measured := b.measure(routes, held, func() {
		prepare()
		must(b.PowerOff(owner))
		time.Sleep(traffic.Timeout + time.Second) // A connection that hangs fails only after this time.
	})[0]
	must(b.PowerOn(owner))
	b.waitForOwner(routes[0], owner)

	details := fmt.Sprintf("%d of %d new ones failed", measured.Failed, measured.Sent)
	b.results.AddFailures(event+": lost connections", len(measured.Lost), held, bounds, details)
}
