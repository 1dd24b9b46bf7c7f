package main

import (
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/lan"
)

// apiServers measures how long connected clients fail when one of three API servers does, beside HAProxy. The
// LoadBalancers have the default drain timeout of 70 s. Each fault runs once.
func (b *bench) apiServers() {
	const recoveryTimeout, minReads = 2 * time.Minute, 5000
	servers := value(b.StartAPIServers(b.ctx))
	haproxy := value(servers.StartHAProxy())
	measure := func(event func(*lan.APIEndpoint)) (own, other lan.APIResults) {
		endpoint := value(servers.Expose(b.ctx, "role: ControlPlane"))
		clients := value(servers.Connect(b.ctx, haproxy))
		event(endpoint)
		endpoint.AwaitRecovery(b.ctx, recoveryTimeout)
		must(endpoint.AwaitReads(b.ctx, minReads))
		clients.AwaitRecovery(b.ctx, recoveryTimeout)
		own, other = endpoint.Results(), clients.Results()

		clients.Stop()
		must(endpoint.Close(b.ctx))
		must(servers.Repair(b.ctx))
		time.Sleep(5 * time.Second) // HAProxy uses the server again.
		return own, other
	}
	addGaps := func(name string, bounds report.Bounds, cause func()) {
		own, other := measure(func(*lan.APIEndpoint) { cause() })
		b.results.Add(name+": longest gap of a client", "s", own.LongestGap.Seconds(), bounds, "")
		b.results.Note(name+": longest gap with HAProxy", "s", other.LongestGap.Seconds(), fmt.Sprint("the wait ends after ", recoveryTimeout, " more"))
	}

	addGaps("API server's host vanishes", apiHostLostBounds, servers.Unplug)
	addGaps("API server loses etcd", apiEtcdLostBounds, servers.BlockEtcd)

	own, other := measure(func(*lan.APIEndpoint) { must(servers.ShutDown(b.ctx)) })
	b.results.AddFailures("API server shuts down: failed requests", own.Failures(), own.Reads+own.Writes, report.None(), "")
	b.results.Note("API server shuts down: failed requests with HAProxy", "", float64(other.Failures()), "")

	own, other = measure(func(e *lan.APIEndpoint) {
		must(e.DrainFirst(b.ctx))
		time.Sleep(75 * time.Second)
		servers.Unplug()
	})
	const rollout = "rollout replaces an API server: "
	b.results.AddFailures(rollout+"reads reset during the response", own.InterruptedReads, own.Reads, inFlightBounds, "")
	b.results.AddFailures(rollout+"other failed reads", own.FailedReads-own.InterruptedReads, own.Reads, report.None(), "")
	b.results.AddFailures(rollout+"failed writes", own.FailedWrites, own.Writes, inFlightBounds, "")
	b.results.AddFailures("control: API server removed without a drain, with HAProxy: failed reads", other.FailedReads, other.Reads, report.Control(1), "")
}

// coldStart cuts all power, and measures when an address answers after two of three proxies have started
// without the hub.
func (b *bench) coldStart() {
	routes := b.ownedBy(b.Proxies[2], 1)
	time.Sleep(5 * time.Second) // The proxies save their checkpoints.
	must(b.Hub.StopAPIServer(b.ctx))

	var gaps []time.Duration
	must(b.PowerOff(b.Proxies[2]))
	for range b.rounds {
		must(b.PowerOff(b.Proxies[0]))
		must(b.PowerOff(b.Proxies[1]))
		began := time.Now()
		must(b.PowerOn(b.Proxies[0]))
		must(b.PowerOn(b.Proxies[1]))
		must(lan.WaitForResponses(b.ctx, routes))
		gaps = append(gaps, time.Since(began))
	}
	b.results.Add("power returns without the hub: time until an address answers", "s", slices.Max(gaps).Seconds(), coldStartBounds, describeGaps(gaps))
}
