//go:build long

package announce_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// reportTimeout is how soon status must report a lasting fault.
const reportTimeout = 45 * time.Second

type matrixFault struct {
	name string
	// apply breaks a host, and returns a function that repairs it.
	apply func(env, *lan.Proxy) (repair func())
	// cause is the text that status must print. It is empty if the proxy overcomes the fault.
	cause string
	// onAllHosts leaves no proxy that can serve the load balancer.
	onAllHosts bool
	// onlyWarns is true if the path test passes, so that the address stays.
	onlyWarns bool
	// delay is added to the time limits.
	delay time.Duration
}

func onHost(f lan.Fault) func(env, *lan.Proxy) func() {
	return func(e env, p *lan.Proxy) func() { return e.inject(p.Host, f) }
}

// onTarget breaks the targets' host for one proxy.
func onTarget(fault func(*lan.Proxy) lan.Fault) func(env, *lan.Proxy) func() {
	return func(e env, p *lan.Proxy) func() { return e.inject(e.Target, fault(p)) }
}

// onSwitch changes the settings of the host's port on a segment.
func onSwitch(segment, broken, repaired string) func(env, *lan.Proxy) func() {
	return func(e env, p *lan.Proxy) func() {
		set := fmt.Sprintf("ip link set %s-%s ", p.Name(), segment)
		e.shell(e.Switch, set+broken)
		return func() { e.shell(e.Switch, set+repaired) }
	}
}

func targetFaults() []matrixFault {
	const failsCheck = "fails the health check"
	noRoute := lan.Fault{Cause: "ip route add unreachable 10.2.0.50", Repair: "ip route delete 10.2.0.50"}
	wrongNeighbor := lan.Fault{
		Cause:  "ip neighbor replace 10.2.0.50 dev back0 lladdr 02:00:00:00:00:01",
		Repair: "ip neighbor delete 10.2.0.50 dev back0",
	}
	return []matrixFault{
		{name: "packets to the target dropped", apply: onHost(lan.UnreachableTarget()), cause: failsCheck},
		{name: "replies from the target dropped", apply: onHost(lan.Firewall("prerouting", "ip saddr 10.2.0.50 drop")), cause: failsCheck},
		{name: "no route to the target", apply: onHost(noRoute), cause: failsCheck},
		{name: "wrong ARP entry for the target", apply: onHost(wrongNeighbor), cause: failsCheck},
		{name: "link to the targets down", apply: onSwitch("back0", "down", "up"), cause: failsCheck},
		{name: "target unreachable for all", apply: onHost(lan.UnreachableTarget()), cause: failsCheck, onAllHosts: true},
	}
}

func forwardingFaults() []matrixFault {
	disabled := onHost(lan.Sysctls("ipv4/ip_forward", "ipv6/conf/all/forwarding"))
	return []matrixFault{
		{name: "firewall drops", apply: onHost(lan.Firewall("forward", "drop")), cause: "firewall"},
		{name: "firewall rejects", apply: onHost(lan.Firewall("forward", "reject")), cause: "firewall"},
		{name: "forwarding disabled", apply: disabled, cause: "IP forwarding"},
		{name: "forwarded packets lost in the network", apply: onTarget(lan.ForwardedPacketsLost), cause: "to its peers"},
		{name: "ruleset flushed", apply: onHost(lan.Fault{Cause: "nft flush ruleset"})},
		{name: "conntrack flushed", apply: onHost(lan.Fault{Cause: "conntrack -F"})},
		{name: "firewall drops on all", apply: onHost(lan.Firewall("forward", "drop")), cause: "firewall", onAllHosts: true},
		{name: "forwarding disabled on all", apply: disabled, cause: "IP forwarding", onAllHosts: true},
	}
}

func linkFaults() []matrixFault {
	noDefaultRoute := lan.Fault{
		Cause:  "ip route delete default; ip -6 route delete default",
		Repair: "ip route add default via 10.1.0.1; ip -6 route add default via fd01::1",
	}
	return []matrixFault{
		{name: "link to the clients down", apply: onSwitch("lan0", "down", "up"), cause: "interface lan0 is down"},
		{name: "switch port discards frames", apply: onSwitch("lan0", "nomaster", "master lan0"), cause: "switch"},
		{name: "heartbeats blocked", apply: onHost(lan.Firewall("input", "udp dport 7980 drop")), cause: "UDP port 7980"},
		{name: "default route lost", apply: onHost(noDefaultRoute), cause: "route"},
	}
}

// routeFaults run without a layer 4 load balancer for the same target, whose checks could hide a gap.
func routeFaults() []matrixFault {
	const cannotConnect = "cannot connect"
	// The health check uses another port, and keeps passing.
	blocked := onHost(lan.Firewall("postrouting", "ip daddr 10.2.0.50 tcp dport 8080 drop"))
	refused := onHost(lan.Firewall("output", "ip daddr 10.2.0.50 tcp dport 8080 reject with tcp reset"))
	return []matrixFault{
		{name: "backend port blocked", apply: blocked, cause: cannotConnect},
		{name: "backend port refused", apply: refused, cause: cannotConnect},
		{name: "backend unreachable", apply: onHost(lan.UnreachableTarget()), cause: "fails the health check"},
		{name: "backend port blocked for all", apply: blocked, cause: cannotConnect, onAllHosts: true},
		{name: "backend unreachable for all", apply: onHost(lan.UnreachableTarget()), cause: "fails the health check", onAllHosts: true},
	}
}

// warmUp is how long clients must connect before a proxy notices their absence.
const warmUp = 10 * time.Second

// dropBeforeConntrack imitates a full conntrack table, whose size a network namespace cannot change.
func dropBeforeConntrack(e env, p *lan.Proxy) func() {
	time.Sleep(warmUp)
	f := lan.Firewall("prerouting", "tcp dport 80 drop")
	f.Cause = strings.Replace(f.Cause, "priority 0", "priority raw", 1)
	return e.inject(p.Host, f)
}

func onRouter(f lan.Fault) func(env, *lan.Proxy) func() {
	return func(e env, _ *lan.Proxy) func() { return e.inject(e.Router, f) }
}

// guardSource makes the switch drop the TCP packets that a host sends from other IPv4 addresses than its own.
func guardSource(e env, p *lan.Proxy) func() {
	rule := fmt.Sprintf("iifname %s meta l4proto tcp ip saddr != 10.1.0.0/24 drop", p.Port)
	return e.inject(e.Switch, lan.Fault{
		Cause:  "nft 'table bridge fault { chain rules { type filter hook forward priority 0; " + rule + "; }; }'",
		Repair: "nft delete table bridge fault",
	})
}

// hostFaults and networkFaults imitate bug reports about load balancers that look healthy while clients fail.
func hostFaults() []matrixFault {
	closedPort := lan.Firewall("input", "iifname lan0 meta l4proto tcp reject with icmpx admin-prohibited")
	lostAddresses := lan.Fault{Cause: "ip -o -4 address | awk '$4 ~ /.32$/ { print \"address delete\", $4, \"dev\", $2 }' | ip -batch -"}
	return []matrixFault{
		{name: "SYNs dropped before conntrack", apply: dropBeforeConntrack, cause: "to its peers", delay: warmUp},
		{name: "firewall rejects the HTTP port", apply: onHost(closedPort), cause: "to its peers"},
		{name: "network manager removes the addresses", apply: onHost(lostAddresses)},
	}
}

func networkFaults() []matrixFault {
	const warning = "sees many of the connections"
	lostACKs := lan.Firewall("forward", "tcp dport 80 tcp flags & syn == 0 drop")
	wrongRoute := lan.Fault{Cause: "ip route add 10.3.0.0/20 via 10.2.0.50", Repair: "ip route delete 10.3.0.0/20"}
	return []matrixFault{
		{name: "switch guards source addresses", apply: guardSource, cause: "to its peers"},
		{name: "stateful router drops the ACKs", apply: onRouter(lostACKs), cause: warning, onlyWarns: true},
		{name: "route to the clients on another interface", apply: onHost(wrongRoute)},
	}
}

func (e env) exposeRoute(name string) []traffic.Route {
	routes, err := e.ExposeRoute(e.ctx, e.Remote, name, "10.2.0.50")
	e.must(err)
	return routes
}

// exposeBoth creates a layer 4 load balancer, and Routes until one has the same owner.
func (e env) exposeBoth(name string) []traffic.Route {
	layer4 := e.expose(e.Remote, name, "className: layer2, "+lan.DualStack)
	owner := e.settledOwner(layer4[0])
	for i := 0; ; i++ {
		layer7 := e.exposeRoute(fmt.Sprintf("%s-route-%d", name, i))
		if e.settledOwner(layer7[0]) == owner {
			return slices.Concat(layer4, layer7)
		}
	}
}

// TestFaultMatrix applies faults in turn to the owner of an address, in a pool of two proxies.
// Stopped processes and partitions belong to test/simulated/soak.
func TestFaultMatrix(t *testing.T) {
	groups := map[string]struct {
		faults []matrixFault
		expose func(e env, name string) []traffic.Route
	}{
		"targets":    {targetFaults(), env.exposeBoth},
		"forwarding": {forwardingFaults(), env.exposeBoth},
		"links":      {linkFaults(), env.exposeBoth},
		"host":       {hostFaults(), env.exposeRoute},
		"network":    {networkFaults(), env.exposeBoth},
		"routes":     {routeFaults(), env.exposeRoute},
	}
	for name, group := range groups {
		t.Run(name, func(t *testing.T) {
			e := startPair(t)
			other, err := e.ExposeOther(e.ctx, e.Remote, "other", "className: layer2")
			e.must(err)

			for i, fault := range group.faults {
				e.step(fault.name, func(e env) {
					// Each fault gets new addresses, because repeated faults delay the return of an address.
					routes := group.expose(e, fmt.Sprint("web-", i))
					e.survives(fault, slices.Concat(routes, other))
				})
			}
		})
	}
}

func (e env) survives(fault matrixFault, routes []traffic.Route) {
	e.waitForOutput("No problems", "status")
	owner := e.settledOwner(routes[0])
	hosts := []*lan.Proxy{owner}
	if fault.onAllHosts {
		hosts = e.Proxies
	}

	clients := traffic.NewGenerator()
	defer clients.Stop()
	clients.Add(e.ctx, traffic.Service{Name: "clients", Routes: routes, Rate: 5 * len(routes)})

	began := time.Now()
	var repairs []func()
	for _, p := range hosts {
		repairs = append(repairs, fault.apply(e, p))
	}
	time.Sleep(fault.delay - time.Since(began))
	if !fault.onAllHosts && !fault.onlyWarns {
		e.must(lan.WaitForResponses(e.ctx, routes))
		e.t.Logf("traffic recovered after %s", time.Since(began).Round(100*time.Millisecond))
	}
	if fault.cause != "" {
		poll.Every(e.t, time.Second, fault.delay+reportTimeout-time.Since(began), "status fails and names the cause", func(context.Context) error {
			out, err := e.fairlead("status")
			if (err == nil && !fault.onlyWarns) || !strings.Contains(out, fault.cause) {
				return fmt.Errorf("error %v, output:\n%s", err, out)
			}
			return nil
		})
		e.t.Logf("status reported the fault after %s", time.Since(began).Round(time.Second))
	}

	for _, repair := range repairs {
		repair()
	}
	e.must(lan.WaitForResponses(e.ctx, routes))
	e.waitForOutput("No problems", "status")
	e.owner(routes[0], is(owner))
}

func TestBGPWithdrawsOnlyUnservedAddresses(t *testing.T) {
	e := start(t, "nftables")
	e.must(e.StartBIRD(e.ctx, lan.BGPPassword, false))
	routes := e.expose(e.Remote, "web", "className: bgp, "+lan.DualStack)
	_, err := e.ExposeOther(e.ctx, e.Remote, "other", "className: bgp")
	e.must(err)
	e.must(e.WaitForPaths(e.ctx, 9))

	repair := onHost(lan.UnreachableTarget())(e, e.Proxies[0])
	e.must(e.WaitForPaths(e.ctx, 7))
	e.must(lan.WaitForResponses(e.ctx, routes))
	e.keepsConnections(routes, func() {
		repair()
		e.must(e.WaitForPaths(e.ctx, 9))
	})
}

// Proxies without a common subnet cannot compare their faults, so the router has to choose.
func TestRouterAvoidsFaultyProxyOnOtherSubnet(t *testing.T) {
	e := start(t, "nftables")
	faulty := e.Proxies[0]
	e.shell(faulty.Host, "ip address add 10.1.0.11/24 dev lan0; ip address delete 10.1.0.11/20 dev lan0")
	e.must(e.StartBIRD(e.ctx, lan.BGPPassword, false))
	routes := e.expose(e.Remote, "web", "className: bgp")
	e.must(e.WaitForPaths(e.ctx, 3))

	repair := onHost(lan.UnreachableTarget())(e, faulty)
	e.must(e.WaitForPaths(e.ctx, 2))
	e.must(lan.WaitForResponses(e.ctx, routes))
	if out, err := e.BIRD("show route all"); err != nil || !strings.Contains(out, "Incomplete") {
		t.Errorf("want a route with the origin Incomplete: %v\n%s", err, out)
	}

	repair()
	e.must(e.WaitForPaths(e.ctx, 3))
}
