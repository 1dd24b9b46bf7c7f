package main

import (
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

const (
	// deathDelay is the time between a change of the targets and the next event.
	deathDelay = 5 * time.Second
	// maxLostAfterChange is the goal for a host that dies deathDelay after a change of the targets.
	maxLostAfterChange = 5
)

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

	b.addDeath("direct: the announcing host dies", routes, 0, 0, func() {})
	b.addDeath("control: the same with masquerading", control, held, held, func() {})

	b.addLosses("direct: targets are added, drained and replaced", false, routes, func() {
		change(lan.Nodes{Serving: []int{1, 2, 3, 4}})
		change(lan.Nodes{Serving: []int{2, 3, 4}, Draining: []int{1}})
		change(lan.Nodes{Serving: []int{3, 4, 5}})
	})

	owner := value(b.Owner(b.ctx, routes[0].Address.Addr(), nil))
	b.addLosses("direct: planned move and return after a target change", false, routes, func() {
		change(lan.Nodes{Serving: []int{1, 2, 3}, Draining: []int{4}})
		b.drainAndReturn(owner)()
		b.waitForOwner(routes[0], owner)
	})

	replaceTargets := func() { change(lan.Nodes{Serving: []int{3, 4, 5}, Draining: []int{1}}) }
	b.addDeath(fmt.Sprintf("direct: the announcing host dies %s after a target change", deathDelay), routes, 0, maxLostAfterChange, replaceTargets)

	for _, p := range b.Proxies {
		value(lan.Shell(p.Host, lan.Firewall("input", "tcp dport 7980 drop").Cause))
	}
	restoreTargets := func() { change(lan.Nodes{Serving: []int{1, 2, 3}, Draining: []int{4}}) }
	b.addDeath("control: the same while the proxies cannot share flows", routes, maxLostAfterChange+1, held, restoreTargets)
}

// addDeath powers off the host that announces a route after calling prepare, and adds a row whose goal is a range
// of lost connections. It then powers the host on again.
func (b *bench) addDeath(event string, routes []traffic.Route, minLost, maxLost int, prepare func()) {
	owner := value(b.Owner(b.ctx, routes[0].Address.Addr(), nil))
	report := b.measure(routes, held, func() {
		prepare()
		must(b.PowerOff(owner))
		time.Sleep(traffic.Timeout + time.Second) // A connection that hangs fails only after this time.
	})[0]
	must(b.PowerOn(owner))
	b.waitForOwner(routes[0], owner)

	lost := len(report.Lost)
	goal := fmt.Sprintf("%d to %d lost", minLost, maxLost)
	if minLost == maxLost {
		goal = fmt.Sprintf("%d lost", minLost)
	}
	b.add(row{
		Event:  event,
		Result: fmt.Sprintf("%d of %d open connections lost; %d of %d new ones failed", lost, held, report.Failed, report.Sent),
		Goal:   goal,
		Missed: lost < minLost || lost > maxLost,
	})
}
