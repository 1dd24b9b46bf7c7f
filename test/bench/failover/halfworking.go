package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

const (
	podNetworkDelay = 25 * time.Second

	pauses                      = 30
	shortestPause, longestPause = 300 * time.Millisecond, 5 * time.Second
)

// faults breaks one of two proxies in ways that leave its heartbeats working.
func (b *bench) faults() {
	must(b.RemoveLastProxy(b.ctx))
	value(b.ExposeOther(b.ctx, b.Router, "other", "className: layer2"))
	p := b.Proxies[0]

	b.addFailback(p, b.ownedBy(p, 1))
	b.addRecovery("one load balancer's target unreachable", p, lan.UnreachableTarget(), targetUnreachableBounds)
	b.addRecovery("all targets of the tenant unreachable", p, lan.Firewall("postrouting", "ip daddr 10.2.0.0/20 drop"), tenantUnreachableBounds)
	b.addRecovery("firewall drops forwarded packets", p, lan.Firewall("forward", "drop"), firewallBounds)
	b.addRecovery("IP forwarding turned off", p, lan.Sysctls("ipv4/ip_forward"), forwardingOffBounds)
}

// addRecovery adds a row with the time for which a fault of the owner interrupts new connections.
func (b *bench) addRecovery(event string, p *lan.Proxy, fault lan.Fault, bounds report.Bounds) {
	var gaps []time.Duration
	for range b.rounds {
		routes := b.ownedBy(p, 1) // A new address each time, because repeated faults delay its return.
		b.waitForOwner(routes[0], p)
		measured := b.measure(routes, 0, func() {
			time.Sleep(rand.N(time.Second)) // Vary the position within the interval of the checks.
			value(lan.Shell(p.Host, fault.Cause))
			b.waitForOwner(routes[0], b.Proxies[1])
		})[0]
		gaps = append(gaps, measured.LongestGap)

		value(lan.Shell(p.Host, fault.Repair))
		b.waitForOwner(routes[0], p)
	}

	b.results.Add(event+": longest gap", "s", slices.Max(gaps).Seconds(), bounds, describeGaps(gaps))
}

// addFailback reboots a host whose path to the target returns late.
func (b *bench) addFailback(p *lan.Proxy, routes []traffic.Route) {
	fault := lan.UnreachableTarget()
	must(b.PowerOff(p))
	must(lan.WaitForResponses(b.ctx, routes))
	value(lan.Shell(p.Host, fault.Cause))

	measured := b.measure(routes, 0, func() {
		must(b.PowerOn(p))
		time.Sleep(podNetworkDelay)
		value(lan.Shell(p.Host, fault.Repair))
		b.waitForOwner(routes[0], p)
	})[0]
	name := fmt.Sprintf("reboot with the target network %s late: failed connections", podNetworkDelay)
	b.results.AddFailures(name, measured.Failed, measured.Sent, report.None(), "")

	control := b.measure(routes, 0, func() {
		value(lan.Shell(p.Host, fault.Cause+"; sleep 3; "+fault.Repair))
	})[0]
	b.results.AddFailures("control: the same fault for 3s on the owner", control.Failed, control.Sent, report.Control(1), "")
}

// pauses interrupts one of two proxies, and counts the connections that the other one loses.
func (b *bench) pauses() {
	must(b.RemoveLastProxy(b.ctx))
	paused := b.Proxies[0]
	routes := b.ownedBy(b.Proxies[1], 1)
	// After a pause, the returning host may win the race for the client's ARP entry. Here, it always does.
	misdirect := fmt.Sprintf("ip neighbor replace %s dev lan0 lladdr %s nud reachable", routes[0].Name, paused.MAC)
	pause := func(times int) func() {
		return func() {
			for i := range times {
				// The squares make short pauses more frequent, because they end while the proxies still react.
				fraction := float64(i) / float64(times-1)
				d := shortestPause + time.Duration(fraction*fraction*float64(longestPause-shortestPause))
				if i%3 == 2 {
					must(b.Pause(paused, d))
				} else {
					must(b.CutOff(paused, d))
				}
				value(lan.Shell(b.Router, misdirect))
				time.Sleep(2 * time.Second)
			}
		}
	}

	event := fmt.Sprintf("the other host pauses %d times, for %s to %s", pauses, shortestPause, longestPause)
	b.addLosses(event, report.None(), routes, pause(pauses))

	must(b.Apply(b.ctx, `{kind: ProxyPool, metadata: {name: edge}, spec: {}}`))
	b.disableRelay()
	b.addLosses("control: 6 such pauses without the relay", report.Control(1), routes, pause(6))
}
