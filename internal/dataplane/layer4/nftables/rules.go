package nftables

import (
	"slices"

	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// commentPrefix starts the comment that identifies an nftables table as Fairlead's. A hash of the
// table's rules and set definitions follows it.
const commentPrefix = "fairlead data plane, layout "

// Names of the counters for rejected packets. They are also used as metric label values.
const (
	counterNoTarget          = "no_target"
	counterDenied            = "denied"
	counterUnknownConnection = "unknown_connection"
)

// addTo adds messages to b that create the nftables table, its rules and its empty sets.
func (l *layout) addTo(b *nl.Batch, version string) {
	l.table.Add(b, commentPrefix+version)
	for _, name := range []string{counterNoTarget, counterDenied, counterUnknownConnection} {
		l.table.AddObject(b, name, nft.ObjectCounter, nil)
	}
	for _, s := range l.sets {
		l.table.AddSet(b, s)
	}

	l.table.AddChains(b, l.chains(b)...)
}

// chains returns all chains except those of idle timeouts. It adds their anonymous sets to b.
func (l *layout) chains(b *nl.Batch) []nft.Chain {
	w := &ruleWriter{b: b, table: l.table, nextID: uint32(len(l.sets) + 1)}
	return slices.Concat(l.countChains(), l.regularChains(w), l.baseChains(w), l.pathChains())
}

// ruleWriter adds the anonymous sets that rules need to a batch.
type ruleWriter struct {
	b      *nl.Batch
	table  nft.Table
	nextID uint32
}

// isSupportedProtocol matches TCP, UDP and SCTP packets.
func (w *ruleWriter) isSupportedProtocol() nft.Rule { return nft.TransportProtocol().In(w.protocols()) }

// protocols creates an anonymous set of the supported protocols. Each rule needs its own.
func (w *ruleWriter) protocols() *nft.Set {
	var elements []nft.Element
	for _, p := range ipProtocols {
		elements = append(elements, nft.Element{Key: []byte{p}})
	}
	s := &nft.Set{Name: nft.AnonymousSet, ID: w.nextID, KeyType: nft.TypeProtocol, KeyLen: 1, Size: uint32(len(elements))}
	w.nextID++

	w.table.AddSet(w.b, s)
	w.table.AddElements(w.b, s, elements)
	return s
}

// markBitsAre matches if the bits of the conntrack mark in mask equal value.
func markBitsAre(mask, value mark) nft.Rule {
	return nft.ConntrackMark().Masked(markKey(mask)...).Is(markKey(value)...)
}

func markBitsAreNot(mask, value mark) nft.Rule {
	return nft.ConntrackMark().Masked(markKey(mask)...).IsNot(markKey(value)...)
}

// setMarkBits writes value to the conntrack mark, changing only the bits in mask.
func setMarkBits(mask, value mark) nft.Rule {
	return nft.SetConntrackMark(nft.ConntrackMark().Bitwise(markKey(^mask), markKey(value)))
}

func hasPacketMark(value uint32) nft.Rule {
	return nft.PacketMark().Masked(nft.Host32(netfilter.PacketMarkMask)...).Is(nft.Host32(value)...)
}

// isIncoming matches the packets that this host did not generate.
func isIncoming() nft.Rule { return nft.InputInterface().IsNot(nft.Host32(0)...) }

// controlFlags are the TCP flags that open and close connections.
const controlFlags = nft.FIN | nft.SYN | nft.RST | nft.ACK

// isInitialSYN matches the first segment of a TCP connection.
func isInitialSYN() nft.Rule { return nft.TCPFlagsAre(controlFlags, nft.SYN) }

// isMidStream matches any other TCP segment.
func isMidStream() nft.Rule { return nft.TCPFlagsAreNot(controlFlags, nft.SYN) }

// hashClient hashes the client's address and, if by is markHashFlow, its port.
func (f *family) hashClient(h nft.Hash, by mark) nft.Field {
	if by == markHashFlow {
		return h.Of(f.Source(), nft.SourcePort())
	}
	return h.Of(f.Source())
}

// selectTarget sends the packet to the target in the client's slot. It does not match if the slot is empty.
func (f *family) selectTarget(by mark) nft.Rule {
	slot := f.hashClient(nft.Hash{Modulus: slots, Seed: hashSeed, Scratch: 24}, by)
	target := f.slots.Lookup(nft.Key(nft.ConntrackMark(), slot))
	return nft.Join(f.Match(), f.SetDestination(target), nft.Goto(f.translate))
}

func (l *layout) families() []*family { return []*family{l.v4, l.v6} }
