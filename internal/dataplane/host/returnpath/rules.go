package returnpath

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

const (
	chainUnmarkInput = "unmark_input"
	// pathChain is the name of a path's chain. It records the ID and the entrance for the next process.
	pathChain = "path_%d_%d_%x"
)

// chains returns the nftables chains that send replies back through the NIC or router (the path) at which
// their connection arrived. They store the path in a conntrack label, and turn that label into a packet mark,
// which selects the path's routing table. The first path that matches a packet applies.
func (t *table) chains(paths []path) []nft.Chain {
	label := nft.FilterChain("label_connections", unix.NF_INET_PRE_ROUTING, netfilter.PriorityReturnLabel)
	label.Add(nft.HasState(nft.StateRelated), nft.Accept()) // ICMP errors can come from the target's side.
	label.Add(nft.IsReply(), nft.Accept())
	mark := nft.FilterChain("mark_incoming", unix.NF_INET_PRE_ROUTING, netfilter.PriorityReturnMark)

	var chains []nft.Chain
	for _, p := range paths {
		own := t.markChain(p)
		chains = append(chains, own)

		arrives := nft.Join(p.matchEntrance(), t.Destination().In(t.addressSet))
		if p.isLearned() {
			arrives = nft.Join(arrives, t.recordRouter())
		}
		label.Add(arrives, nft.SetLabel(p.label()), nft.Accept())
		mark.Add(nft.HasLabel(p.label()), nft.Goto(own.Name))
		// The SYN proxy's handshakes have no conntrack entry.
		hasNoEntry := nft.HasState(nft.StateInvalid | nft.StateUntracked)
		if p.hasRival {
			mark.Add(hasNoEntry, arrives, t.clientSet(p).Record(t.Source()))
		}
		mark.Add(hasNoEntry, arrives, nft.Goto(own.Name))
	}
	return slices.Concat(chains, []nft.Chain{label, mark}, t.outputChains(paths), unmarkChains(paths))
}

// markChain returns the chain that marks the incoming packets of the connections that arrived through one NIC
// or router (p). The mark selects a routing table that sends their replies back the same way. Packets stay
// unmarked if the host's own routes already do that. On a NIC without a default route, the chain also records
// the routers through which clients arrive.
func (t *table) markChain(p path) nft.Chain {
	c := nft.Chain{Name: fmt.Sprintf(pathChain, p.id, p.index, p.router)}
	c.Add(nft.IsReply(), p.isNIC(nft.InterfaceToDestination()), nft.Accept())
	c.Add(nft.IsReply(), p.isNIC(nft.InputInterface()), setMark(p.mark()|oneNIC), nft.Accept())
	c.Add(nft.IsReply(), setMark(p.mark()), nft.Accept())

	c.Add(p.isOtherNIC(nft.InputInterface()), nft.Accept())
	c.Add(p.isNIC(nft.InterfaceToSource()), nft.Accept())
	c.Add(setMark(p.mark()))
	c.Add(p.isNIC(nft.InterfaceToDestination()), setMark(p.mark()|oneNIC))
	if !p.isLearned() && !p.nic.hasDefault {
		c.Add(nft.HasState(nft.StateNew|nft.StateUntracked), p.isOtherNIC(nft.InterfaceToSourceWithMark()), t.recordRouter())
	}
	return c
}

// outputChains returns the chains that mark the replies that the host itself sends, such as Envoy's and the
// SYN proxy's, so that they leave through the NIC at which the client arrived.
func (t *table) outputChains(paths []path) []nft.Chain {
	output := nft.Chain{Name: "mark_outgoing", Kind: "route", Hook: unix.NF_INET_LOCAL_OUT, Priority: netfilter.PriorityReturnMark}
	output.Add(nft.IsOriginal(), nft.Accept())
	// The replies of the SYN proxy have no label, so they leave through the NIC in whose subnet their source is.
	// Any neighbor can pose as a router, so among several, each gets only the replies to its own clients.
	bySubnet := nft.Chain{Name: "mark_by_subnet"}

	markIf := func(c *nft.Chain, match nft.Rule, p path) {
		c.Add(match, p.isNIC(nft.OutputInterface()), nft.Accept())
		c.Add(match, setMark(p.mark()), nft.Accept())
	}
	for _, p := range paths {
		markIf(&output, nft.HasLabel(p.label()), p)
		if p.hasRival {
			markIf(&bySubnet, t.Destination().In(t.clientSet(p)), p)
			continue
		}
		for _, subnet := range p.nic.subnets {
			n := ipNet(subnet)
			markIf(&bySubnet, t.Source().Masked(n.Mask...).Is(n.IP...), p)
		}
	}
	for _, p := range paths {
		if !p.isLearned() {
			output.Add(p.isNIC(nft.OutputInterface()), t.Source().In(t.addressSet), nft.Goto(bySubnet.Name))
		}
	}
	return []nft.Chain{bySubnet, output}
}

// unmarkChains returns the chains that clear the packet marks of return paths once the packet has been
// routed. Otherwise the rules of other programs would see those marks, and the outer packets of tunnels would
// inherit them.
func unmarkChains(paths []path) []nft.Chain {
	chains := []nft.Chain{
		nft.FilterChain(chainUnmarkInput, unix.NF_INET_LOCAL_IN, netfilter.PriorityReturnUnmark),
		nft.FilterChain("unmark_forward", unix.NF_INET_FORWARD, netfilter.PriorityReturnUnmark),
		nft.FilterChain("unmark_postrouting", unix.NF_INET_POST_ROUTING, netfilter.PriorityReturnUnmark),
	}
	pathMark := nft.PacketMark().Masked(nft.Host32(netfilter.ReturnMarkMask &^ oneNIC)...)
	for i := range chains {
		for _, p := range paths {
			chains[i].Add(pathMark.Is(nft.Host32(p.mark())...), setMark(0))
		}
	}
	return chains
}

func (p path) isNIC(index nft.Field) nft.Rule { return index.Is(nft.Host32(uint32(p.index))...) }

func (p path) isOtherNIC(index nft.Field) nft.Rule {
	return index.IsNot(nft.Host32(uint32(p.index))...)
}

func (p path) matchEntrance() nft.Rule {
	match := p.isNIC(nft.InputInterface())
	if p.isLearned() {
		// Every NIC is an Ethernet interface, but nft needs that match to print an Ethernet address.
		match = nft.Join(match, nft.IsEthernet(), nft.EtherSource().Is(p.router[:]...))
	}
	return match
}

func (t *table) recordRouter() nft.Rule {
	return nft.Join(nft.IsEthernet(), t.routerSet.Record(nft.Key(nft.InputInterface(), nft.EtherSource())))
}

func setMark(value uint32) nft.Rule {
	otherBits := nft.Host32(^uint32(netfilter.ReturnMarkBits))
	return nft.SetPacketMark(nft.PacketMark().Bitwise(otherBits, nft.Host32(value)))
}
