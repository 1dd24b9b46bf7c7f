package nftables

import (
	"encoding/binary"
	"math"
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
)

const (
	firstUnprivilegedPort = 1024
	// sourcePortSeed differs from hashSeed, so that the connections of each target use both ranges.
	sourcePortSeed = 0x5a7
)

// sourcePortRanges holds the numbers of unprivileged ports below and above the host's node ports. Masquerading
// uses only those, because Cilium takes a packet for a node port before conntrack recognizes it as a reply.
// The ports of listeners need no exception: conntrack translates a reply before the kernel looks for a socket.
type sourcePortRanges struct{ below, above int }

func sourcePortsAround(firstNodePort, lastNodePort uint16) sourcePortRanges {
	return sourcePortRanges{
		below: max(int(firstNodePort)-firstUnprivilegedPort, 0),
		above: math.MaxUint16 - max(int(lastNodePort), firstUnprivilegedPort-1),
	}
}

func (r sourcePortRanges) size() int { return r.below + r.above }

// exhaustedAt returns the usage at which new connections begin to fail, because the kernel tries only a
// limited number of ports for each.
func (r sourcePortRanges) exhaustedAt() int { return r.size() * 9 / 10 }

// limit returns the usage at which the heaviest clients are refused.
func (r sourcePortRanges) limit() int { return dataplane.TenantShare(r.size(), 0) }

// ceiling returns the usage above which entries are deleted. It leaves room until the next count.
func (r sourcePortRanges) ceiling() int { return (r.limit() + r.exhaustedAt()) / 2 }

// sourcePortChain masquerades a connection. A rule can name only one range of ports, so a hash divides the
// connections in proportion to the two. The client's own port cannot decide, because most use the upper range.
func (l *layout) sourcePortChain(w *ruleWriter) nft.Chain {
	c := nft.Chain{Name: chainSourcePort}
	// The kernel maps privileged ports to privileged ones, which servers such as NFS require.
	c.Add(nft.SourcePort().IsBelow(nft.Network16(firstUnprivilegedPort)...), nft.Masquerade())

	r := l.sourcePorts
	if r.below > 0 {
		hash := nft.Hash{Modulus: uint32(r.size()), Seed: sourcePortSeed, Scratch: 24}
		share := binary.BigEndian.AppendUint32(nil, uint32(r.below))
		masquerade := nft.MasqueradeTo(firstUnprivilegedPort, uint16(firstUnprivilegedPort+r.below-1))
		for _, f := range l.families() {
			isInShare := f.hashClient(hash, markHashFlow).InNetworkOrder().IsBelow(share...)
			c.Add(w.isSupportedProtocol(), f.Match(), isInShare, masquerade)
		}
	}
	if r.above > 0 {
		c.Add(w.isSupportedProtocol(), nft.MasqueradeTo(uint16(math.MaxUint16-r.above+1), math.MaxUint16))
	}
	return c
}

// targetPath identifies the masqueraded connections that compete for the same source ports.
type targetPath struct {
	protocol byte
	source   netip.Addr
	target   netip.AddrPort
}

// path returns the zero value if the connection is not masqueraded.
func (f *flow) path() targetPath {
	source := f.replyDestination.Addr()
	if source == f.client.Addr() {
		return targetPath{}
	}
	return targetPath{protocol: f.protocol, source: source, target: f.replySource}
}

// sourcePortCounter counts the source ports that conntrack entries use.
type sourcePortCounter map[targetPath]*pathUsage

type pathUsage struct {
	// open is the part of ports that open connections use.
	ports, open int
	// isShared is true if the arbiter keeps room by refusing the heaviest users.
	isShared bool
	// marks identifies the slot tables whose connections take the path.
	marks map[mark]bool
}

// add counts an entry. The entry of a closed connection keeps its port until it expires.
func (c sourcePortCounter) add(f *flow) {
	path := f.path()
	if path == (targetPath{}) {
		return
	}

	if c[path] == nil {
		c[path] = &pathUsage{marks: map[mark]bool{}}
	}
	c[path].ports++
	if f.isOpen() {
		c[path].open++
	}
	c[path].marks[f.mark.withoutState()] = true
}

// sourcePortUsage holds the number of source ports in use toward the busiest target port of each slot
// table, of each tenant and of all. byMark omits the ports that a few clients hold, because those clients
// must not move an address.
type sourcePortUsage struct {
	busiest  int
	byMark   map[mark]int
	byTenant map[lb.TenantID]int
}

// usage summarizes the source ports in use, for the metrics, the fault SourcePortsExhausted and the limiter's
// schedule. tenants maps each conntrack mark to its tenant.
func (c sourcePortCounter) usage(tenants map[mark]lb.TenantID) *sourcePortUsage {
	u := &sourcePortUsage{byMark: map[mark]int{}, byTenant: map[lb.TenantID]int{}}
	for _, path := range c {
		u.busiest = max(u.busiest, path.ports)
		for m := range path.marks {
			if !path.isShared {
				u.byMark[m] = max(u.byMark[m], path.ports)
			}
			if tenant, known := tenants[m]; known {
				u.byTenant[tenant] = max(u.byTenant[tenant], path.ports)
			}
		}
	}
	return u
}
