package placement

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"
)

// proxiesPerSubnet lets layer 2 addresses fail over without the hub.
const proxiesPerSubnet = 2

const reasonSessionsDiffer = "other nodes may not replace its BGP sessions"

// choice is a growing set of Nodes.
type choice struct {
	// reasons says why each Node was chosen.
	reasons   map[string]string
	perZone   map[string]int
	perSubnet map[netip.Prefix]int
}

// choose selects the Nodes that should run a proxy, and records a reason for each. It first covers the subnets in
// which addresses are announced, and then fills up to in.Limit, spread over zones. It can exceed the limit to keep
// proxies that clients, BGP routers or a restored hub depend on.
func choose(in Input) *choice {
	c := &choice{reasons: map[string]string{}, perZone: map[string]int{}, perSubnet: map[netip.Prefix]int{}}
	for _, n := range in.Nodes {
		switch {
		case in.Limit == 0:
			c.add(n, "the number of proxies is not limited")
		case in.KeepProxies && n.State != Standby:
			c.add(n, "routers or clients may use its address")
		}
	}

	usable := filter(in.Nodes, Node.isUsable)
	subnets := announcedSubnets(in.Nodes)
	for _, subnet := range subnets {
		c.fill(nodesIn(usable, subnet), proxiesPerSubnet, c.compare, fmt.Sprintf("addresses are announced in its subnet %s", subnet))
	}
	for _, address := range slices.SortedFunc(slices.Values(in.Layer2), netip.Addr.Compare) {
		if !slices.ContainsFunc(subnets, func(subnet netip.Prefix) bool { return subnet.Contains(address) }) {
			c.fill(nearest(usable, address), 1, c.compare, fmt.Sprintf("it is nearest to the address range at %s", address))
		}
	}

	reason := fmt.Sprintf("the pool needs %d nodes, spread over zones and subnets", in.Limit)
	if in.External {
		c.fill(filter(usable, func(n Node) bool { return !n.Excluded }), in.Limit, c.compareEmptyZonesFirst, reason)
	}
	c.fill(usable, in.Limit, c.compareEmptyZonesFirst, reason)
	// An unusable Node keeps its proxy if no other can replace it.
	c.fill(in.Nodes, in.Limit, c.compare, reason)

	// These Nodes come last, so that they displace no other.
	if in.BGP && !c.areInterchangeable(in.Nodes) {
		for _, n := range in.Nodes {
			if n.State != Standby && !c.has(n) {
				c.add(n, reasonSessionsDiffer)
			}
		}
	}
	for _, n := range in.Nodes {
		inService := n.Proxy.Phase != Absent && !n.Proxy.Fenced
		if n.Proxy.HubChanged && inService && !c.has(n) {
			c.add(n, "the restored hub needs the state of its proxy")
		}
	}
	return c
}

// areInterchangeable reports whether the chosen proxies, and the others that run, all have sessions with the
// same routers and share a subnet. The routers are then not tied to particular Nodes, and the relay keeps the
// connections of a draining proxy open.
func (c *choice) areInterchangeable(nodes []Node) bool {
	relevant := filter(nodes, func(n Node) bool {
		isRunning := n.Proxy.Phase == Serving || n.Proxy.Phase == NotServing
		// The proxy of a cordoned Node can be the only one that its routers have.
		matters := n.isUsable() || len(n.Proxy.Routers) > 0
		return c.has(n) || n.State == Active && isRunning && matters
	})
	if len(relevant) == 0 {
		return false
	}

	routers, subnets := relevant[0].Proxy.Routers, sets.New(relevant[0].Proxy.Subnets...)
	for _, n := range relevant {
		if !slices.Equal(n.Proxy.Routers, routers) {
			return false
		}
		subnets = subnets.Intersection(sets.New(n.Proxy.Subnets...))
	}
	return len(routers) > 0 && len(subnets) > 0
}

func (c *choice) has(n Node) bool { return c.reasons[n.Name] != "" }

func (c *choice) add(n Node, reason string) {
	c.reasons[n.Name] = reason
	c.perZone[n.Zone]++
	c.perSubnet[n.likelySubnet()]++
}

// fill adds the best candidates until count of them are chosen, or none is left.
func (c *choice) fill(candidates []Node, count int, compare func(a, b Node) int, reason string) {
	for {
		remaining := slices.DeleteFunc(slices.Clone(candidates), c.has)
		if len(remaining) == 0 || len(candidates)-len(remaining) >= count {
			return
		}
		c.add(slices.MinFunc(remaining, compare), reason)
	}
}

// compare orders the better Node first. Keeping a proxy matters more than an even spread.
func (c *choice) compare(a, b Node) int {
	return cmp.Or(
		trueFirst(a.State == Active, b.State == Active),
		trueFirst(a.State == Draining, b.State == Draining),
		trueFirst(a.Proxy.Phase == Serving, b.Proxy.Phase == Serving),
		cmp.Compare(c.perZone[a.Zone], c.perZone[b.Zone]),
		cmp.Compare(c.perSubnet[a.likelySubnet()], c.perSubnet[b.likelySubnet()]),
		cmp.Compare(a.Name, b.Name),
	)
}

func (c *choice) compareEmptyZonesFirst(a, b Node) int {
	return cmp.Or(trueFirst(c.isInEmptyZone(a), c.isInEmptyZone(b)), c.compare(a, b))
}

func (c *choice) isInEmptyZone(n Node) bool { return n.Zone != "" && c.perZone[n.Zone] == 0 }

// trueFirst is a comparison for sorting that puts true before false. It combines the preferences by which
// Nodes are chosen to run proxies.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	default:
		return 1
	}
}

func announcedSubnets(nodes []Node) []netip.Prefix {
	var subnets []netip.Prefix
	for _, n := range nodes {
		subnets = append(subnets, n.Proxy.Subnets...)
	}
	slices.SortFunc(subnets, netip.Prefix.Compare)
	return slices.Compact(subnets)
}

// nearest chooses the candidates to run a proxy for a layer 2 address range in whose subnet no proxy announces
// yet. Nodes do not report their subnets, so it returns those that share the longest prefix with address, down
// to /16 or /64. If any Node is in the address's subnet, these are too.
func nearest(nodes []Node, address netip.Addr) []Node {
	for bits := address.BitLen(); bits >= address.BitLen()/2; bits-- {
		if found := nodesIn(nodes, netip.PrefixFrom(address, bits).Masked()); len(found) > 0 {
			return found
		}
	}
	return nil
}

func nodesIn(nodes []Node, subnet netip.Prefix) []Node {
	return filter(nodes, func(n Node) bool { return n.isIn(subnet) })
}

func filter(nodes []Node, keep func(Node) bool) []Node {
	var kept []Node
	for _, n := range nodes {
		if keep(n) {
			kept = append(kept, n)
		}
	}
	return kept
}
