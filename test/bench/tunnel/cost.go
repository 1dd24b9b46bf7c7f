package main

import (
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
	"fairlead.dev/fairlead/test/framework/lan"
)

// maxConnectorsMiB limits the process that runs the connectors of all tenants.
const maxConnectorsMiB = 3072

// costs holds the CPU seconds of each round: those of three whole paths, and those of the tunnel's ends.
type costs struct{ routed, ssh, tunnel, proxy, connector []float64 }

func ratio(values, baseline []float64) stats.Interval {
	return stats.IntervalOf(stats.Ratios(values, baseline))
}

func (b *bench) cpu() {
	n := b.newNetwork()
	defer n.close()
	n.start()
	n.addTenant(1)
	n.startSSH()
	for _, path := range []string{routedPath, sshPath, tunnelPath} {
		n.waitForPath(path)
	}

	const connections = 1000
	c := n.compare("connect", Load{Kind: ping, Connections: connections, Concurrency: 16})
	micros := func(seconds []float64) float64 { return stats.Median(seconds) / connections * 1e6 }
	details := fmt.Sprintf("tunnel %.0f µs (proxy %.0f, connector %.0f), routed %.0f, ssh -R %.0f",
		micros(c.tunnel), micros(c.proxy), micros(c.connector), micros(c.routed), micros(c.ssh))
	b.results.AddRatio("CPU per connection, relative to the routed path", ratio(c.tunnel, c.routed), connectionBounds, details)

	n.compareTransfers("download", download, downloadBounds)
	n.compareTransfers("upload", upload, report.Bounds{})
}

func (n *network) compareTransfers(name string, kind byte, bounds report.Bounds) {
	const streams = 4
	c := n.compare(name, Load{Kind: kind, Connections: streams, Concurrency: streams})
	n.results.AddRatio(name+": CPU per byte, relative to ssh -R", ratio(c.tunnel, c.ssh), bounds, "")

	perCore := func(seconds []float64) float64 { return streams * transferBytes * 8 / 1e6 / stats.Median(seconds) }
	details := fmt.Sprintf("with client and Pod; routed %.0f, ssh -R %.0f", perCore(c.routed), perCore(c.ssh))
	n.results.Note(name+": throughput per core, whole path", "Mbit/s", perCore(c.tunnel), details)
	n.results.Note(name+": throughput per core, proxy", "Mbit/s", perCore(c.proxy), "")
	n.results.Note(name+": throughput per core, connector", "Mbit/s", perCore(c.connector), "")
}

// compare sends the same load over each path in every round.
func (n *network) compare(name string, load Load) costs {
	measure := func(path string) usage {
		load.Address = path
		return n.usageOf(func() {
			n.client.call("Run", load)
			time.Sleep(50 * time.Millisecond) // Include the end of the last connections.
		})
	}
	for _, path := range []string{routedPath, sshPath, tunnelPath} {
		measure(path) // Warm up.
	}

	var c costs
	for range n.size(10, 3) {
		c.routed = append(c.routed, measure(routedPath).total)
		c.ssh = append(c.ssh, measure(sshPath).total)
		u := measure(tunnelPath)
		c.tunnel = append(c.tunnel, u.total)
		c.proxy = append(c.proxy, u.proxy)
		c.connector = append(c.connector, u.connector)
	}

	n.profile(name, func() {
		for range 5 {
			measure(tunnelPath)
		}
	})
	return c
}

func (b *bench) memory() {
	n := b.newNetwork()
	defer n.close()
	n.start()
	n.addTenant(1)
	n.waitForPath(tunnelPath)
	b.results.Note("control, connector without connections: peak memory", "MiB", peakMiB(n.connector.Process), "")

	n.client.call("Run", Load{Address: tunnelPath, Kind: ping, Connections: 10000, Concurrency: 16, Hold: true})
	time.Sleep(time.Duration(b.size(30, 2)) * time.Second)
	peak := peakMiB(n.connector.Process)
	n.client.call("CheckHeld", None{})
	b.results.Add("connector with 10,000 idle connections: peak memory", "MiB", peak, memoryBounds, "all still worked afterward")
}

func (b *bench) tenants() {
	n := b.newNetwork()
	defer n.close()
	// Most of this heap is packet buffers that are never touched. By default, as much garbage would accumulate.
	n.start("GOGC=5")

	count := b.size(250, 25)
	for i := range count {
		n.addTenant(tunneladdr.Lanes)
		if peakMiB(n.connector.Process) > maxConnectorsMiB {
			must(fmt.Errorf("the connectors of %d tenants need more than %d MiB", i+1, maxConnectorsMiB))
		}
	}
	allWork := func(s State) bool { return s.UnreachableConnectors == 0 && s.HealthyPods == count*podsPerTenant }
	n.waitForState("all tenants to connect", allWork)

	// The full period includes a renewal of each WireGuard session.
	period := time.Duration(b.size(13, 1)) * checkInterval
	name := fmt.Sprintf("%d idle tenants with %d Pods each", count, podsPerTenant)
	before := n.state()
	used := n.usageOf(func() { time.Sleep(period) })
	after := n.state()
	b.results.Add(name+": CPU of the proxy", "cores", used.proxy/period.Seconds(), idleCPUBounds, "tunnels and health checks")
	b.results.Note(name+": peak memory of the proxy", "MiB", peakMiB(n.proxy.Process), "")
	b.results.Add(name+": needless failovers", "", after.Failovers-before.Failovers, report.None(), "")
	n.profile("tenants", func() { time.Sleep(checkInterval) })

	must(n.proxy.Kill())
	killed := time.Now()
	n.startProxy(n.proxy.host)
	n.waitForState("all tenants to return", allWork)
	b.results.Add(name+": return after a restart", "s", time.Since(killed).Seconds(), returnBounds, "until all Pods are healthy")

	b.results.Add("control, one lane cut at a time: failovers", "", n.provokeFailovers(), report.Control(1), "")
}

// provokeFailovers drops the ping replies of each connector of the first tenant in turn.
func (n *network) provokeFailovers() float64 {
	before := n.state().Failovers
	for lane := range tunneladdr.Lanes {
		aliases := tunneladdr.LaneRanges(n.config.Tenants[0].Block, lane)[0]
		fault := lan.Firewall("input", fmt.Sprintf("ip saddr %s meta l4proto udp drop", aliases))
		value(lan.Shell(n.proxy.host, fault.Cause))
		n.waitForState("the proxy to miss a connector", func(s State) bool { return s.UnreachableConnectors > 0 })
		value(lan.Shell(n.proxy.host, fault.Repair))
		n.waitForState("the connector to return", func(s State) bool { return s.UnreachableConnectors == 0 })
	}
	return n.state().Failovers - before
}
