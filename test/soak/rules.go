package soak

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Rule is a promise that the soak test checks.
type Rule string

// The first three rules always hold. The others hold under one fault, and after every repair.
const (
	InForce     Rule = "what is reported as applied is in force"
	RightTenant Rule = "no request reaches a wrong tenant"
	NoLeaks     Rule = "nothing leaks"
	Available   Rule = "clients succeed within the failover time"
	Named       Rule = "status names the party that has the fault"
	Stable      Rule = "a fault of the control plane moves no address"
)

// ReportTime is how soon status must name a fault.
const ReportTime = 45 * time.Second

// failoverTime is a row of the table that says how long new requests may fail after a fault and after its repair.
type failoverTime struct {
	fault               string
	announced, external time.Duration
	matches             func(Fault) bool
}

func failoverTimes() []failoverTime {
	const s = time.Second
	return []failoverTime{
		{"An API server, the manager or an agent fails", 0, 0, Fault.isOfControlPlane},
		{"A drain, an upgrade or a full disk", 0, 0, func(f Fault) bool {
			return slices.Contains([]Action{Drain, Upgrade, FillDisk}, f.Action)
		}},
		{"The clients of another Service or Ingress use up connections or buffers", 0, 0, func(f Fault) bool {
			return f.Party.Kind == Noisy
		}},
		{"A proxy loses the hub", 0, 0, func(f Fault) bool { return f.separates(Proxy, Hub) }},
		{"Proxies lose each other", 5 * s, 5 * s, func(f Fault) bool { return f.separates(Proxy, Proxy) }},
		{"A connector loses the Pods; HTTP reuses its connections for some time", 30 * s, 30 * s, func(f Fault) bool {
			return f.separates(Connector, Cluster)
		}},
		{"A connector fails otherwise", 5 * s, 5 * s, func(f Fault) bool { return f.Party.Kind == Connector }},
		{"A proxy's host fails, or loses its router", 5 * s, 5 * s, func(f Fault) bool {
			return f.Action == PowerOff || f.separates(Proxy, Clients)
		}},
		{"Envoy stops or hangs", 10 * s, 15 * s, func(f Fault) bool { return f.stops(Envoy) }},
		{"A proxy loses a tenant cluster", 8 * s, 30 * s, func(f Fault) bool { return f.separates(Proxy, Cluster) }},
		{"A proxy's process stops or hangs", 8 * s, 40 * s, func(f Fault) bool { return f.stops(Proxy) }},
	}
}

// FailoverTime returns how long new requests may fail after a fault, and after its repair.
func FailoverTime(t Topology, f Fault) time.Duration {
	rows := failoverTimes()
	row := rows[slices.IndexFunc(rows, func(row failoverTime) bool { return row.matches(f) })]
	if t.Entry == External {
		return row.external
	}
	return row.announced
}

// exception is a situation in which some rules do not hold.
type exception struct {
	situation, effect string
	waives            []Rule
	applies           func(Topology, []Fault) bool
}

func exceptions() []exception {
	anyFault := func(matches func(Topology, Fault) bool) func(Topology, []Fault) bool {
		return func(t Topology, faults []Fault) bool {
			return slices.ContainsFunc(faults, func(f Fault) bool { return matches(t, f) })
		}
	}
	needsSecondTenant := func(Topology, []Fault) bool { return false }
	return []exception{{
		situation: "One proxy loses one of several tenants that share an address",
		effect:    "The address stays, so that no tenant can move it for the others; `status` names the proxy, which you can drain",
		waives:    []Rule{Available},
		applies:   needsSecondTenant,
	}, {
		situation: "A tenant's connectors reach only the entry address, and lose its owner while another tenant does not",
		effect:    "That tenant is down on all proxies; drain the owner, or allow UDP port 7981 to each proxy",
		waives:    []Rule{Available},
		applies:   needsSecondTenant,
	}, {
		situation: "With ARP or NDP, one proxy loses the router while its peers still hear it",
		effect:    "Clients behind the router fail on its addresses; drain it, or use BGP with BFD",
		waives:    []Rule{Available, Named},
		applies:   anyFault(func(t Topology, f Fault) bool { return t.Entry == ARP && f.separates(Proxy, Clients) }),
	}, {
		situation: "A connector reaches the proxies, but no Pods",
		effect:    "The proxies use the other connector, but `status` shows nothing; the connector logs it",
		waives:    []Rule{Named},
		applies:   anyFault(func(_ Topology, f Fault) bool { return f.separates(Connector, Cluster) }),
	}, {
		situation: "A proxy misses changes, and a second fault stops its peers or separates them from it",
		effect:    "It serves its last configuration, although a later change was reported as applied; fence it",
		waives:    []Rule{InForce},
		applies:   isLastResortOutdated,
	}, {
		situation: "An agent stops, or loses an API server",
		effect:    "`status` names it only after 3 minutes, or not at all if the agent still reaches the hub",
		waives:    []Rule{Named},
		applies:   anyFault(func(_ Topology, f Fault) bool { return f.Party.Kind == Agent || f.Party.Kind == TenantAPI }),
	}, {
		situation: "Behind an external load balancer, a proxy loses that load balancer or a peer",
		effect:    "`status` shows nothing; see the load balancer's own health checks",
		waives:    []Rule{Named},
		applies: anyFault(func(t Topology, f Fault) bool {
			return t.Entry == External && (f.separates(Proxy, Clients) || f.separates(Proxy, Proxy))
		}),
	}, {
		situation: "Connectors lose one proxy's host, but reach that proxy through the entry address",
		effect:    "`status` shows nothing; the connectors log the endpoint",
		waives:    []Rule{Named},
		applies:   anyFault(func(t Topology, f Fault) bool { return t.Targets == Tunnel && f.separates(Proxy, Cluster) }),
	}}
}

func isLastResortOutdated(t Topology, faults []Fault) bool {
	missesChanges := func(f Fault) bool { return f.stops(Proxy) || f.separates(Proxy, Hub) }
	disablesPeers := func(f Fault) bool {
		isGone := f.stops(Proxy) || f.Action == PowerOff || f.Action == Drain || f.Action == Upgrade
		return isGone || f.separates(Proxy, Proxy) || f.separates(Proxy, Clients)
	}
	return t.Entry != External && len(faults) == 2 &&
		(missesChanges(faults[0]) && disablesPeers(faults[1]) || missesChanges(faults[1]) && disablesPeers(faults[0]))
}

// Holds reports whether a rule applies while the faults of a round last.
func Holds(rule Rule, t Topology, faults []Fault) bool {
	if len(faults) > 1 && slices.Contains([]Rule{Available, Named, Stable}, rule) {
		return false
	}
	return !slices.ContainsFunc(exceptions(), func(e exception) bool { return slices.Contains(e.waives, rule) && e.applies(t, faults) })
}

// Tables returns the failover times and the exceptions as Markdown, for docs/concepts/health.md.
func Tables() (times, waivers string) {
	describe := func(d time.Duration) string {
		if d == 0 {
			return "No failure"
		}
		return fmt.Sprint(d.Seconds(), " s")
	}

	var b strings.Builder
	b.WriteString("| Fault | ARP, NDP or BGP | External load balancer |\n| --- | --- | --- |\n")
	for _, row := range failoverTimes() {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", row.fault, describe(row.announced), describe(row.external))
	}
	times = b.String()

	b.Reset()
	b.WriteString("| Situation | Effect |\n| --- | --- |\n")
	for _, e := range exceptions() {
		fmt.Fprintf(&b, "| %s | %s |\n", e.situation, e.effect)
	}
	return times, b.String()
}
