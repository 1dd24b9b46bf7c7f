package soak

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
)

// Entry is how the clients' traffic reaches the proxies.
type Entry string

// The entries. ARP includes NDP.
const (
	ARP      Entry = "ARP"
	BGP      Entry = "BGP"
	External Entry = "an external load balancer"
)

// Targets is how the proxies reach the tenant's Pods.
type Targets string

// The kinds of targets.
const (
	NodePorts Targets = "node ports"
	Pods      Targets = "Pods"
	Tunnel    Targets = "a tunnel"
)

// Topology describes the network of one run.
type Topology struct {
	Entry   Entry
	Targets Targets
	// Direct adds a directly forwarded Service to those with NAT.
	Direct  bool
	IPv6    bool
	Proxies int
}

// Topologies is the number of consecutive seeds, from a multiple of it, that cover all supported pairs of settings.
const Topologies = 9

// TopologyOf returns the Topology of a seed.
func TopologyOf(seed uint64) Topology {
	t := [Topologies]Topology{
		{Entry: ARP, Targets: NodePorts, Direct: true, Proxies: 2},
		{Entry: BGP, Targets: Pods, Proxies: 2},
		{Entry: External, Targets: Tunnel, IPv6: true, Proxies: 3},
		{Entry: ARP, Targets: Tunnel, Proxies: 2},
		{Entry: BGP, Targets: NodePorts, Direct: true, IPv6: true, Proxies: 3},
		{Entry: External, Targets: Pods, Proxies: 2},
		{Entry: ARP, Targets: Pods, IPv6: true, Proxies: 3},
		{Entry: BGP, Targets: Tunnel, Proxies: 3},
		{Entry: External, Targets: NodePorts, IPv6: true, Proxies: 2},
	}[seed%Topologies]

	// Swapping the values of a setting in all rows keeps the pairs covered.
	block := seed / Topologies
	if block&1 != 0 {
		t.IPv6 = !t.IPv6
	}
	if block&2 != 0 {
		t.Proxies = 5 - t.Proxies
	}
	return t
}

func (t Topology) String() string {
	forwarding, family := "NAT", "IPv4"
	if t.Direct {
		forwarding = "direct forwarding"
	}
	if t.IPv6 {
		family = "IPv6"
	}
	return fmt.Sprintf("%s, %s, %s, %s, %d proxies", t.Entry, t.Targets, forwarding, family, t.Proxies)
}

// Kind is a kind of Party.
type Kind string

// The kinds of parties. Cluster is the network of the first tenant's Nodes, and Clients is the proxies' router.
// Noisy is one client, with a Service and an Ingress that no other client uses.
const (
	Proxy     Kind = "proxy"
	Envoy     Kind = "Envoy"
	Hub       Kind = "the hub's API server"
	Manager   Kind = "the manager"
	Agent     Kind = "the agent"
	TenantAPI Kind = "the tenant's API server"
	Connector Kind = "connector"
	Cluster   Kind = "the tenant cluster"
	Clients   Kind = "the clients"
	Noisy     Kind = "a noisy neighbor"
)

// Party is a process or a network. Number counts proxies, Envoys and connectors from 1.
type Party struct {
	Kind   Kind
	Number int
}

func (p Party) String() string {
	if p.Number == 0 {
		return string(p.Kind)
	}
	return fmt.Sprint(p.Kind, " ", p.Number)
}

// Action is what a Fault does to its Party.
type Action string

// The actions. Upgrade restarts Fairlead's processes one by one, and has no Party.
const (
	Kill      Action = "kill"
	Freeze    Action = "freeze"
	PowerOff  Action = "power off"
	FillDisk  Action = "fill the disk of"
	Drain     Action = "drain"
	Upgrade   Action = "upgrade"
	Partition Action = "partition"
	Lose      Action = "lose packets between"
	Flood     Action = "open too many connections as"
	Stall     Action = "stall downloads as"
)

// Fault lasts until the end of its Round.
type Fault struct {
	Action Action
	Party  Party
	// Other is set for Partition and Lose, and Direction for Partition. A TCP connection fails in both
	// directions if it does in one.
	Other     Party
	Direction lan.Direction
}

func (f Fault) String() string {
	if f.Action == Partition {
		return fmt.Sprintf("partition %s from %s (%s)", f.Party, f.Other, f.Direction)
	}
	if f.Action == Lose {
		return fmt.Sprintf("%s %s and %s", f.Action, f.Party, f.Other)
	}
	return strings.TrimSpace(fmt.Sprint(f.Action, " ", f.Party))
}

func (f Fault) separates(a, b Kind) bool {
	return f.Action == Partition && f.Party.Kind == a && f.Other.Kind == b
}

func (f Fault) stops(k Kind) bool {
	return (f.Action == Kill || f.Action == Freeze) && f.Party.Kind == k
}

// isOfControlPlane reports whether the fault leaves everything alone that carries traffic.
func (f Fault) isOfControlPlane() bool {
	return slices.Contains([]Kind{Hub, Manager, Agent, TenantAPI}, f.Party.Kind)
}

// conflictsWith reports whether two faults act on the same process or link, so that one repair would undo the other.
func (f Fault) conflictsWith(other Fault) bool {
	actsOnProcess := func(f Fault) bool { return slices.Contains([]Action{Kill, Freeze, PowerOff}, f.Action) }
	onSameHost := f.Party.Number == other.Party.Number && (f.Action == PowerOff || other.Action == PowerOff)
	return f == other || actsOnProcess(f) && actsOnProcess(other) && (f.Party == other.Party || onSameHost) ||
		f.Action == other.Action && f.Party == other.Party && f.Other == other.Other
}

// Changes selects what the users change during a Round.
type Changes string

// Churn can hide a fault, because it makes the proxies compare their addresses.
const (
	NoChanges    Changes = "no changes"
	Restrictions Changes = "new restrictions and passwords"
	Churn        Changes = "new restrictions, passwords, addresses and Pods"
)

// Round is a period with one or two faults, followed by their repair.
type Round struct {
	Faults []Fault
	// Gap is the time between two faults.
	Gap     time.Duration
	Changes Changes
}

func (r Round) String() string { return fmt.Sprintf("%v, with %s", r.Faults, r.Changes) }

// Rounds yields the endless sequence of a seed.
func Rounds(seed uint64) iter.Seq[Round] {
	return func(yield func(Round) bool) {
		random, t := rand.New(rand.NewPCG(seed, 0)), TopologyOf(seed)
		dataPlane := deck{random: random, fill: func() []Fault { return dataPlaneFaults(random, t) }}
		controlPlane := deck{random: random, fill: controlPlaneFaults}
		for {
			r := Round{Changes: []Changes{NoChanges, Restrictions, Restrictions, Restrictions, Churn, Churn}[random.IntN(6)]}
			if random.IntN(6) == 0 {
				r.Faults = append(r.Faults, controlPlane.draw())
			} else {
				r.Faults = append(r.Faults, dataPlane.draw())
			}

			if r.Faults[0].Action == FillDisk && r.Changes == NoChanges {
				r.Changes = Restrictions // Only a change needs space.
			}

			all := slices.Concat(dataPlaneFaults(random, t), controlPlaneFaults())
			if second := all[random.IntN(len(all))]; random.IntN(4) == 0 && !second.conflictsWith(r.Faults[0]) {
				r.Faults = append(r.Faults, second)
				r.Gap = time.Duration(random.IntN(8)) * time.Second
			}
			if !yield(r) {
				return
			}
		}
	}
}

// deck deals every fault once before it repeats any.
type deck struct {
	random *rand.Rand
	fill   func() []Fault
	left   []Fault
}

func (d *deck) draw() Fault {
	if len(d.left) == 0 {
		d.left = d.fill()
	}
	i := d.random.IntN(len(d.left))
	f := d.left[i]
	d.left = slices.Delete(d.left, i, i+1)
	return f
}

// dataPlaneFaults returns each kind of fault for a random party.
func dataPlaneFaults(random *rand.Rand, t Topology) []Fault {
	one := func(k Kind, of int) Party { return Party{Kind: k, Number: 1 + random.IntN(of)} }
	partition := func(a, b Party) Fault {
		direction := []lan.Direction{lan.BothWays, lan.Inbound, lan.Outbound}[random.IntN(3)]
		return Fault{Action: Partition, Party: a, Other: b, Direction: direction}
	}

	first := one(Proxy, t.Proxies)
	peer := Party{Kind: Proxy, Number: 1 + first.Number%t.Proxies}
	faults := []Fault{
		{Action: Upgrade},
		{Action: Lose, Party: first, Other: []Party{peer, {Kind: Cluster}, {Kind: Clients}}[random.IntN(3)]},
		{Action: Kill, Party: one(Envoy, t.Proxies)},
		{Action: Freeze, Party: one(Envoy, t.Proxies)},
		{Action: Partition, Party: one(Proxy, t.Proxies), Other: Party{Kind: Hub}, Direction: lan.BothWays},
		partition(first, peer),
		partition(one(Proxy, t.Proxies), Party{Kind: Cluster}),
		partition(one(Proxy, t.Proxies), Party{Kind: Clients}),
		{Action: Flood, Party: Party{Kind: Noisy}},
		{Action: Stall, Party: Party{Kind: Noisy}},
	}
	for _, action := range []Action{Kill, Freeze, PowerOff, FillDisk, Drain} {
		faults = append(faults, Fault{Action: action, Party: one(Proxy, t.Proxies)})
	}

	if t.Targets == Tunnel {
		const connectors = 2
		faults = append(faults,
			Fault{Action: []Action{Kill, Freeze}[random.IntN(2)], Party: one(Connector, connectors)},
			partition(one(Connector, connectors), Party{Kind: []Kind{Proxy, Cluster}[random.IntN(2)]}))
	}
	return faults
}

func controlPlaneFaults() (faults []Fault) {
	for _, k := range []Kind{Hub, Manager, Agent, TenantAPI} {
		faults = append(faults, Fault{Action: Kill, Party: Party{Kind: k}}, Fault{Action: Freeze, Party: Party{Kind: k}})
	}
	for _, pair := range [][2]Kind{{Manager, Hub}, {Agent, Hub}, {Agent, TenantAPI}} {
		faults = append(faults, Fault{Action: Partition, Party: Party{Kind: pair[0]}, Other: Party{Kind: pair[1]}, Direction: lan.BothWays})
	}
	return faults
}
