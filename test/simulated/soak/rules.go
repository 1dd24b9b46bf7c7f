package soak

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Rule is a promise that the soak test checks.
type Rule string

// The first five rules always hold. The others hold under one fault, and after every repair.
const (
	InForce     Rule = "what is reported as applied is in force"
	RightTenant Rule = "no request reaches a wrong tenant"
	NoLeaks     Rule = "nothing leaks"
	Connected   Rule = "open connections survive unless a fault is on their path"
	Idempotent  Rule = "a restart of the manager or an agent changes nothing"
	Available   Rule = "clients succeed within the failover time"
	Named       Rule = "status names the party that has the fault"
	Stable      Rule = "a fault of the control plane moves no address"
)

// ReportTime returns how soon status must name a fault.
func ReportTime(f Fault) time.Duration {
	if f.Party.Kind == Agent || f.Party.Kind == TenantAPI {
		return 90 * time.Second
	}
	return 45 * time.Second
}

// Traffic describes the requests of a client, or an open connection.
type Traffic struct {
	// OfCluster is true if it goes to the tenant cluster that faults apply to.
	OfCluster bool
	// IsHTTP is true if Envoy carries it.
	IsHTTP bool
	// IsShared is true if another tenant uses its address too.
	IsShared bool
	// IsTunneled is true if it passes through a connector.
	IsTunneled bool
}

// scope is the part of the traffic that a fault can affect. Its value is the text for the documentation.
type scope string

const (
	noTraffic      scope = "None"
	tunnelTraffic  scope = "Tunnels"
	httpTraffic    scope = "HTTP"
	clusterTraffic scope = "That tenant's"
	allTraffic     scope = "All"
)

func (s scope) includes(t Traffic) bool {
	return s == allTraffic || s == httpTraffic && t.IsHTTP || s == clusterTraffic && t.OfCluster || s == tunnelTraffic && t.IsTunneled
}

// effect is a row of the table that says what a fault does to traffic.
type effect struct {
	fault   string
	matches func(Fault) bool
	// requests can fail for the time that fits the Entry, from the start of the fault.
	requests            scope
	announced, external time.Duration
	// connections can be lost.
	connections scope
}

func effects() []effect {
	const s = time.Second
	does := func(actions ...Action) func(Fault) bool {
		return func(f Fault) bool { return slices.Contains(actions, f.Action) }
	}
	stops := func(k Kind) func(Fault) bool {
		return func(f Fault) bool { return f.stops(k) }
	}
	loses := func(k Kind) func(Fault) bool {
		return func(f Fault) bool { return f.separates(Proxy, k) }
	}
	ofConnector := func(f Fault) bool { return f.Party.Kind == Connector }

	return []effect{
		{"An API server, the manager or an agent fails", Fault.isOfControlPlane, noTraffic, 0, 0, noTraffic},
		{"A drain or a full disk", does(Drain, FillDisk), noTraffic, 0, 0, noTraffic},
		{"An upgrade", does(Upgrade), noTraffic, 0, 0, tunnelTraffic},
		{"The clients of another Service or Ingress use up connections or buffers", does(Flood, Stall), noTraffic, 0, 0, noTraffic},
		{"A proxy's link loses 5% of the packets, which delays requests", does(Lose), noTraffic, 0, 0, noTraffic},
		{"A proxy loses the hub", loses(Hub), noTraffic, 0, 0, noTraffic},
		{"Proxies lose each other", loses(Proxy), allTraffic, 5 * s, 5 * s, allTraffic},
		{"A connector fails, or loses the Pods", ofConnector, clusterTraffic, 5 * s, 5 * s, clusterTraffic},
		{"A proxy's host fails", does(PowerOff), allTraffic, 5 * s, 5 * s, allTraffic},
		{"A proxy loses its router", loses(Clients), allTraffic, 5 * s, 5 * s, allTraffic},
		{"Envoy stops or hangs", stops(Envoy), httpTraffic, 10 * s, 15 * s, httpTraffic},
		{"A proxy loses a tenant cluster", loses(Cluster), clusterTraffic, 8 * s, 30 * s, clusterTraffic},
		{"A proxy's process stops or hangs", stops(Proxy), allTraffic, 8 * s, 40 * s, tunnelTraffic},
	}
}

func effectOf(f Fault) effect {
	rows := effects()
	return rows[slices.IndexFunc(rows, func(row effect) bool { return row.matches(f) })]
}

// FailoverTime returns how long the new requests that a fault affects may fail.
func FailoverTime(t Topology, f Fault) time.Duration {
	if t.Entry == External {
		return effectOf(f).external
	}
	return effectOf(f).announced
}

// MayFail reports whether the faults may make new requests fail for the FailoverTime.
func MayFail(faults []Fault, t Traffic) bool {
	return slices.ContainsFunc(faults, func(f Fault) bool {
		// A second fault can leave the restarting proxy without a peer, or without the hub.
		return effectOf(f).requests.includes(t) || f.Action == Upgrade && len(faults) > 1
	})
}

// MayBreak reports whether the faults may break an open connection.
func MayBreak(faults []Fault, t Traffic) bool {
	return slices.ContainsFunc(faults, func(f Fault) bool { return effectOf(f).connections.includes(t) })
}

// MayDelay reports whether the faults may delay packets, so that a client times out. It must get no other error.
func MayDelay(topology Topology, faults []Fault, t Traffic) bool {
	losesPackets := func(f Fault) bool { return f.Action == Lose && (f.Other.Kind != Cluster || t.OfCluster) }
	return slices.ContainsFunc(faults, losesPackets) || topology.Entry == BGP && mayStopAllProxies(topology, faults)
}

// mayStopAllProxies reports whether the faults can leave no proxy's process running. With BFD, the router then has
// no route, although the kernels would still forward.
func mayStopAllProxies(topology Topology, faults []Fault) bool {
	stopped, restarting := map[Party]bool{}, 0
	for _, f := range faults {
		if f.stops(Proxy) {
			stopped[f.Party] = true
		}
		if f.Action == Upgrade {
			restarting = 1 // An upgrade restarts one proxy at a time.
		}
	}
	return len(stopped) > 0 && len(stopped)+restarting >= topology.Proxies
}

// exception is a situation in which a rule does not hold.
type exception struct {
	situation, effect string
	waives            Rule
	// applies is nil if the soak test cannot cause the situation. Only Available depends on the Traffic.
	applies func(Topology, Fault, Traffic) bool
}

func exceptions() []exception {
	return []exception{{
		situation: "One proxy loses one of several tenants that share an address",
		effect:    "The address stays, so that no tenant can move it for the others; `status` names the proxy, which you can drain",
		waives:    Available,
		applies: func(_ Topology, f Fault, t Traffic) bool {
			return f.separates(Proxy, Cluster) && t.OfCluster && t.IsShared
		},
	}, {
		situation: "A tenant's connectors reach only the entry address, and lose its owner while another tenant does not",
		effect:    "That tenant is down on all proxies; drain the owner, or allow UDP port 7981 to each proxy",
		waives:    Available,
	}, {
		situation: "Behind an external load balancer, a proxy loses that load balancer or a peer",
		effect:    "`status` shows nothing; see the load balancer's own health checks",
		waives:    Named,
		applies: func(t Topology, f Fault, _ Traffic) bool {
			return t.Entry == External && (f.separates(Proxy, Clients) || f.separates(Proxy, Proxy))
		},
	}, {
		situation: "Connectors lose one proxy's host, but reach that proxy through the entry address",
		effect:    "`status` shows nothing; the connectors log the endpoint",
		waives:    Named,
		applies:   func(t Topology, f Fault, _ Traffic) bool { return t.Targets == Tunnel && f.separates(Proxy, Cluster) },
	}}
}

// Holds reports whether Available, Named or Stable applies while the faults of a round last.
func Holds(rule Rule, topology Topology, faults []Fault, t Traffic) bool {
	return len(faults) == 1 && !slices.ContainsFunc(exceptions(), func(e exception) bool {
		return e.waives == rule && e.applies != nil && e.applies(topology, faults[0], t)
	})
}

// Tables returns the effects of faults and the exceptions as Markdown, for docs/concepts/health.md.
func Tables() (times, waivers string) {
	describe := func(d time.Duration) string {
		if d == 0 {
			return "–"
		}
		return fmt.Sprint(d.Seconds(), " s")
	}

	var b strings.Builder
	b.WriteString("| Fault | New requests that can fail | With ARP, NDP or BGP | With an external load balancer | Open connections that can break |\n")
	b.WriteString("| --- | --- | --- | --- | --- |\n")
	for _, row := range effects() {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", row.fault, row.requests, describe(row.announced), describe(row.external), row.connections)
	}
	times = b.String()

	b.Reset()
	b.WriteString("| Situation | Effect |\n| --- | --- |\n")
	for _, e := range exceptions() {
		fmt.Fprintf(&b, "| %s | %s |\n", e.situation, e.effect)
	}
	return times, b.String()
}
