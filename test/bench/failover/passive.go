package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
	"golang.org/x/sync/errgroup"
)

const (
	// flapWindow is how long an address must stay away from a faulty proxy.
	flapWindow    = time.Minute
	floodDuration = time.Minute
	rolloutStep   = 10 * time.Second
)

// observation adds the clients' requests to Fairlead's reactions.
type observation struct {
	lan.Observation
	sent, failed int
}

func (o observation) requests() string {
	return fmt.Sprintf("%d of %d requests failed", o.failed, o.sent)
}

func (o observation) reports() []string {
	return slices.Concat(o.Warnings, o.Problems, o.UnhealthyTargets)
}

// observe calls event while each route gets five connections per second.
func (b *bench) observe(routes []traffic.Route, event func()) observation {
	stop := value(b.Observe(b.ctx, routes...))
	defer stop()
	clients := traffic.NewGenerator()
	defer clients.Stop()
	for _, r := range routes {
		clients.Add(b.ctx, b.MixedClients(r))
	}

	event()
	clients.Stop()
	o := observation{Observation: value(stop())}
	for _, count := range clients.Counts() {
		o.sent += int(count.Sent)
		o.failed += int(count.Failed)
	}
	return o
}

// addEvents adds a row with the number of events, and prints the first.
func (b *bench) addEvents(name string, events []string, bounds report.Bounds, details ...string) {
	if len(events) > 0 {
		details = append(details, fmt.Sprintf("first: %.160s", events[0]))
	}
	b.results.Add(name, "", float64(len(events)), bounds, strings.Join(details, "; "))
}

// warning measures how soon the failures of a third of the connections are reported.
func (b *bench) warning() {
	modes := value(b.ExposeModes(b.ctx))
	routes := modes.All()
	delays := make([][]time.Duration, len(routes))
	var sent, failed int
	var changes []string
	for range b.rounds {
		seen := b.observe(routes, func() {
			backoff.Sleep(b.ctx, 15*time.Second) // Earlier successes must not hide the failures.
			began := time.Now()
			repair := value(b.FailRemoteClient(modes))

			var waiting errgroup.Group
			for i, r := range routes {
				waiting.Go(func() error {
					_, err := b.WaitForWarning(b.ctx, r.Name)
					delays[i] = append(delays[i], time.Since(began))
					return err
				})
			}
			must(waiting.Wait())
			must(repair())
			must(b.WaitForNoProblems(b.ctx))
		})
		sent, failed = sent+seen.sent, failed+seen.failed
		changes = slices.Concat(changes, seen.Moves, seen.Problems, seen.UnhealthyTargets)
	}

	const event = "a third of the connections fail"
	for i, r := range routes {
		name := fmt.Sprintf("%s (%s): longest time to the warning", event, r.Name)
		b.results.Add(name, "s", slices.Max(delays[i]).Seconds(), warningBounds, describeGaps(delays[i]))
	}
	b.addEvents(event+": other reactions", changes, report.None())
	b.results.AddFailures("control: requests that this fault fails", failed, sent, report.Control(1), "includes the time between faults")
}

// blackhole makes one of two proxies lose all forwarded connections outside its host.
func (b *bench) blackhole() {
	p := b.Proxies[0]
	fault := lan.ForwardedPacketsLost(p)
	var delays []time.Duration
	var sent, failed int
	var flaps, unhealthy []string
	for range b.rounds {
		routes := b.ownedBy(p, 1) // A new address each time, because repeated faults delay its return.
		seen := b.observe(routes, func() {
			backoff.Sleep(b.ctx, 15*time.Second) // Earlier successes must not hide the failures.
			began := time.Now()
			value(lan.Shell(b.Target, fault.Cause))
			b.waitForOwner(routes[0], b.Proxies[1])
			delays = append(delays, time.Since(began))

			must(lan.WaitForResponses(b.ctx, routes))
			backoff.Sleep(b.ctx, flapWindow)
		})
		sent, failed = sent+seen.sent, failed+seen.failed
		unhealthy = append(unhealthy, seen.UnhealthyTargets...)
		if len(seen.Moves) != 1 {
			flaps = append(flaps, fmt.Sprint(seen.Moves))
		}

		value(lan.Shell(b.Target, fault.Repair))
		b.waitForOwner(routes[0], p)
	}

	const event = "a proxy loses forwarded connections"
	b.results.Add(event+": longest time to the move", "s", slices.Max(delays).Seconds(), blackholeBounds, describeGaps(delays))
	b.addEvents(fmt.Sprintf("%s: rounds with another move within %s", event, flapWindow), flaps, report.None())
	b.addEvents(event+": failed health checks", unhealthy, report.None())
	b.results.AddFailures("control: requests that the proxy loses", failed, sent, report.Control(1), "")
}

// quiet counts false alarms during rollouts and a port scan.
func (b *bench) quiet() {
	modes := value(b.ExposeModes(b.ctx))
	var probes, rollouts int
	seen := b.observe(modes.All(), func() {
		var scanner errgroup.Group
		scanner.Go(func() (err error) {
			probes, err = b.Scan(b.ctx, b.quietFor, modes.All()...)
			return err
		})
		for began := time.Now(); time.Since(began) < b.quietFor; rollouts++ {
			b.replaceNode(rollouts, modes)
		}
		must(scanner.Wait())
	})

	event := fmt.Sprintf("%s of rollouts and a port scan", b.quietFor)
	load := fmt.Sprintf("%d targets replaced, %d probes", rollouts, probes)
	b.addEvents(event+": reported problems", seen.reports(), report.None(), load)
	b.addEvents(event+": address moves", seen.Moves, report.None())
	b.results.AddFailures(event+": failed requests", seen.failed, seen.sent, report.None(), "")
	b.addObserverControl("the scan", modes)
}

// replaceNode drains and removes the older of two serving nodes, and adds the third. done counts the earlier calls.
func (b *bench) replaceNode(done int, modes lan.Modes) {
	oldest, serving := 1+done%3, []int{1 + (done+1)%3, 1 + (done+2)%3}
	must(b.SetNodes(b.ctx, lan.Nodes{Serving: serving, Draining: []int{oldest}}, modes.NAT, modes.Direct))
	backoff.Sleep(b.ctx, rolloutStep)
	must(b.SetNodes(b.ctx, lan.Nodes{Serving: serving}))
	backoff.Sleep(b.ctx, rolloutStep)
}

// flood checks that forged failures cause at most a warning.
func (b *bench) flood() {
	modes := value(b.ExposeModes(b.ctx))
	var packets int
	seen := b.observe(modes.All(), func() { packets = value(b.Flood(b.ctx, floodDuration, modes.All()...)) })

	b.addEvents("SYN flood: address moves", seen.Moves, report.None(), fmt.Sprintf("%d SYNs in %s", packets, floodDuration))
	b.addEvents("SYN flood: removed targets", seen.UnhealthyTargets, report.None(), seen.requests())
	b.addEvents("SYN flood: problems other than the warning", seen.Problems, report.None())
	b.results.Note("SYN flood: warnings", "", float64(len(seen.Warnings)), "")
	b.addObserverControl("the flood", modes)
}

// addObserverControl proves that observe notices the reactions to a real fault.
func (b *bench) addObserverControl(after string, modes lan.Modes) {
	r := modes.ProxyProtocol
	owner := value(b.SettledOwner(b.ctx, r.Address.Addr()))
	seen := b.observe([]traffic.Route{r}, func() {
		value(lan.Shell(owner.Host, lan.UnreachableTarget().Cause))
		backoff.Sleep(b.ctx, 20*time.Second)
	})

	name := "control: an unreachable target after " + after
	b.addEvents(name+": address moves", seen.Moves, report.Control(1), seen.requests())
	b.addEvents(name+": removed targets", seen.UnhealthyTargets, report.Control(1))
}
