package handshake

import (
	"time"

	"fairlead.dev/fairlead/internal/netfilter/nft"
)

const (
	// A port gets up to portRate samples per second. reservedRate of them are its own, so that floods on
	// other ports cannot blind it. The rest come from sharedRate.
	portRate     = 10
	reservedRate = 1
	sharedRate   = 500
	rateTimeout  = time.Minute

	// sampleTimeout is shorter than the 10 seconds for which conntrack remembers a reset connection.
	sampleTimeout = 6 * time.Second
	// maxSamples has room for the reserved samples of the 65,535 ports that fit in the other sets.
	maxSamples = 1 << 19
)

// Family holds the sets of IPv4 or IPv6, and builds rules that must see only the packets of that family.
type Family struct {
	ip nft.IP
	// nodes maps packet marks to the addresses of targets. Only direct forwarding has it.
	nodes *nft.Set

	// rates and reserves hold a rate limit for each port that recently had clients.
	rates, reserves *nft.Set
	// samples holds flows, each followed by its target's address or its key in nodes. targetPorts holds the
	// same flows, each after its target's port. nft 1.0.6 could load neither a longer key nor a map.
	samples, targetPorts *nft.Set
	// pending holds the sampled flows, except those that Complete has seen.
	pending *nft.Set
	// flagged holds the pending flows that Abort or DetectLostACK has seen.
	flagged *nft.Set
}

// newFamily describes the sets in which the rules record the sampled handshakes of one IP family. nodes is nil unless
// the table forwards directly.
func newFamily(ip nft.IP, nodes *nft.Set) *Family {
	endpoint, endpointLen := nft.Concat(ip.AddressType, nft.TypePort), ip.AddressLen+4
	ports := func(name string) *nft.Set {
		return &nft.Set{Name: name + ip.Suffix, KeyType: endpoint, KeyLen: endpointLen, Timeout: rateTimeout}
	}
	flows := func(name string) *nft.Set {
		return &nft.Set{
			Name:    name + ip.Suffix,
			KeyType: nft.Concat(endpoint, ip.AddressType, nft.TypePort),
			KeyLen:  2 * endpointLen,
			Timeout: sampleTimeout,
			Size:    maxSamples,
		}
	}

	targetType, targetLen := ip.AddressType, ip.AddressLen
	if nodes != nil { // nft cannot print a rule that stores the result of a lookup.
		targetType, targetLen = nft.TypeMark, 4
	}
	samples := flows("handshake_samples")
	samples.KeyType = nft.Concat(samples.KeyType, targetType)
	samples.KeyLen += targetLen

	targetPorts := flows("handshake_target_ports")
	targetPorts.KeyType = nft.Concat(nft.TypePort, ip.AddressType, nft.TypePort, ip.AddressType, nft.TypePort)
	targetPorts.KeyLen += 4

	return &Family{
		ip:          ip,
		nodes:       nodes,
		rates:       ports("handshake_rates"),
		reserves:    ports("handshake_reserves"),
		samples:     samples,
		targetPorts: targetPorts,
		pending:     flows("handshake_pending"),
		flagged:     flows("handshake_flagged"),
	}
}

func (f *Family) isDirect() bool { return f.nodes != nil }

// port is the address and port that the client connected to.
func (f *Family) port() nft.Field {
	if f.isDirect() {
		return nft.Key(f.ip.Destination(), nft.DestinationPort())
	}
	return nft.Key(f.ip.OriginalDestination(), nft.OriginalPort())
}

// flow is the port, followed by the client's address and port.
func (f *Family) flow() nft.Field {
	if f.isDirect() {
		return nft.Key(f.port(), f.ip.Source(), nft.SourcePort())
	}
	return nft.Key(f.port(), f.ip.OriginalSource(), nft.OriginalSourcePort())
}

// isTCP also matches the IP family, without which nft cannot print the fields that follow.
func (f *Family) isTCP() nft.Rule {
	if f.isDirect() {
		return nft.Join(nft.NetworkProtocol().Is(nft.Network16(f.ip.EtherType)...), nft.IsTCP())
	}
	return nft.Join(f.ip.Match(), nft.IsTCP())
}

func (f *Family) chain(step string) string { return step + "_handshake" + f.ip.Suffix }

// Sample returns the rule for the first packet of an admitted connection. The packet's destination,
// or its mark with direct forwarding, must identify the target.
//
// It skips a SYN whose header has room for at most one option. Port scanners and the proxies' own probes
// send those, and may never react to the answer. General-purpose TCP stacks send several options.
func (f *Family) Sample() nft.Rule {
	const dataOffset, sixWords = 12, 6 << 4
	hasOptions := nft.TransportHeader(dataOffset, 1).Masked(0xf0).IsAbove(sixWords)
	return nft.Join(nft.TCPFlagsAre(nft.SYN|nft.ACK|nft.FIN|nft.RST, nft.SYN), hasOptions, nft.Jump(f.chain("limit")))
}

// Chains returns the chains to which the rule from Sample jumps. They record a limited number of SYNs per
// second, whose handshakes Sampler.Read later checks. Each port has a reserved rate, so that a flood on other
// ports cannot take all samples.
func (f *Family) Chains() []nft.Chain {
	target := f.ip.Destination()
	if f.isDirect() {
		target = nft.PacketMark()
	}

	record := nft.Chain{Name: f.chain("record")}
	record.Add(f.isTCP(), f.pending.RecordOnce(f.flow(), 0))
	record.Add(f.isTCP(), f.targetPorts.RecordOnce(nft.Key(nft.DestinationPort(), f.flow()), 0))
	record.Add(f.isTCP(), f.samples.RecordOnce(nft.Key(f.flow(), target), 0))

	share := nft.Chain{Name: f.chain("share")}
	share.Add(f.isTCP(), f.reserves.WithinRate(f.port(), reservedRate), nft.Goto(record.Name))
	share.Add(nft.WithinRate(sharedRate), nft.Goto(record.Name))

	limit := nft.Chain{Name: f.chain("limit")}
	limit.Add(f.isTCP(), f.rates.WithinRate(f.port(), portRate), nft.Goto(share.Name))
	return []nft.Chain{limit, share, record}
}

// Complete returns the rule for a client's first ACK. Only direct forwarding needs it.
func (f *Family) Complete() nft.Rule { return f.pending.Forget(f.flow()) }

// Abort returns the rule that notices a client's reset. Only direct forwarding needs it.
func (f *Family) Abort() nft.Rule { return nft.Join(nft.HasTCPFlag(nft.RST), f.flag()) }

// DetectLostACK returns the rule for a forwarded packet with the SYN flag. A target that repeats its
// SYN-ACK after the client's ACK has passed this host did not get that ACK.
func (f *Family) DetectLostACK() nft.Rule {
	return nft.Join(nft.HasStatus(nft.StatusAssured), nft.IsReply(), f.isTCP(), f.flag())
}

func (f *Family) flag() nft.Rule {
	return nft.Join(f.flow().In(f.pending), f.flagged.RecordOnce(f.flow(), 0))
}
