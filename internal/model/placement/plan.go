// Package placement chooses the Nodes on which the hub's DaemonSet runs proxies.
//
// A label excludes the surplus Nodes. Proxies therefore start without the manager, and a hub with
// no more Nodes than the limit has no labels.
//
// Start with Plan in plan.go.
package placement

import (
	"fmt"
	"net/netip"
	"slices"
)

// Input holds everything that determines a plan.
type Input struct {
	Nodes []Node
	// Limit is the number of Nodes to choose, or 0 for all. The subnets can require more.
	Limit int
	// Layer2 has an address from each range that is announced by ARP or NDP.
	Layer2 []netip.Addr
	// KeepProxies is true if routers or clients may be configured with the Nodes' own addresses.
	KeepProxies bool
	// BGP is true if the proxies advertise addresses to routers, which may accept only some Nodes.
	BGP bool
	// External is true if external load balancers send traffic to the proxies.
	External bool
}

// Change moves a Node to another state. Message explains it to the administrator.
type Change struct {
	Node    string
	State   State
	Message string
}

// Plan returns the changes to the Nodes' labels that move the proxies toward the chosen Nodes and are safe
// now. A surplus proxy starts to drain only once the proxies on the chosen, usable Nodes serve, and is removed
// when its drain has ended. Call Plan again when the input changes.
func Plan(in Input) []Change {
	chosen := choose(in)
	awaitsProxy := slices.ContainsFunc(in.Nodes, func(n Node) bool {
		return chosen.has(n) && n.isUsable() && (n.State != Active || n.Proxy.Phase != Serving)
	})

	var changes []Change
	for _, n := range in.Nodes {
		change := Change{Node: n.Name}
		switch {
		case chosen.has(n):
			change.State = Active
			change.Message = "This node runs a proxy, because " + chosen.reasons[n.Name] + "."
		case n.Proxy.Phase == Absent:
			change.State = Standby
			change.Message = fmt.Sprintf("This node runs no proxy, because %d other nodes do.", len(chosen.reasons))
		case n.State == Standby && n.Proxy.Phase == Unreachable:
			change.State = Draining
			change.Message = "The proxy starts again, because it stopped before it had cleaned up this node."
		case awaitsProxy:
			continue
		case n.State == Active:
			change.State = Draining
			change.Message = fmt.Sprintf("The proxy drains, because %d other nodes run one.", len(chosen.reasons))
		case n.Ready && n.Proxy.Phase == Drained:
			change.State = Standby
			change.Message = "The proxy is removed, because its drain has ended."
		default:
			continue
		}

		if change.State != n.State {
			changes = append(changes, change)
		}
	}
	return changes
}

// KeepsSurplusForBGP reports whether usable Nodes run a proxy only because their BGP sessions differ.
func KeepsSurplusForBGP(in Input) bool {
	chosen := choose(in)
	return slices.ContainsFunc(in.Nodes, func(n Node) bool {
		return n.isUsable() && chosen.reasons[n.Name] == reasonSessionsDiffer
	})
}
