package membership

import (
	"bytes"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// reportsPerPage is the number of reports that fit in a heartbeat.
	reportsPerPage = 38
	// pagesPerTick limits the heartbeats that go to one peer in one interval.
	pagesPerTick = 8
	// maxReports limits the memory that one peer's reports can take.
	maxReports = 1 << 17
)

// stance is what a proxy does about an address. See yield.go.
type stance uint8

const (
	// serving means that the proxy is a candidate for the address.
	serving stance = iota
	// offering means that it has also confirmed that it serves the address better than a peer.
	offering
	// yielding means that it leaves the address to the others.
	yielding
	// rejecting means that it cannot serve the address, and does not announce it even as the last member.
	rejecting
)

// addressKey is an address in its 16-byte form.
type addressKey [16]byte

func (k addressKey) address() netip.Addr { return netip.AddrFrom16(k).Unmap() }

func (k addressKey) compare(other addressKey) int { return bytes.Compare(k[:], other[:]) }

// lastKey sorts after every load balancer address. The zero key sorts before them.
func lastKey() addressKey { return addressKey(bytes.Repeat([]byte{0xff}, len(addressKey{}))) }

// report is what a proxy tells its peers about one address. An address that it serves without a fault
// needs none. Faults and Margin are those of Impairment.
type report struct {
	Key    addressKey
	Stance stance
	Faults uint16
	Margin uint8
	// Reserved is never set by this version, but counts toward the digest of a peer that sets it.
	Reserved bool
}

// isCandidate reports whether the proxy is willing to own the address, and so to announce it.
func (r report) isCandidate() bool { return r.Stance == serving || r.Stance == offering }

// hash returns the report's part of reportList.digest. Peers compare digests, so all versions must
// compute the same value.
func (r report) hash() uint64 {
	fields := uint64(r.Stance)<<32 | uint64(r.Faults)<<16 | uint64(r.Margin)<<8
	if r.Reserved {
		fields |= 2
	}
	return lb.ClientHash(r.Key.address()) * (fields | 1)
}

// reportList is an immutable list of reports, sorted by key.
type reportList struct {
	reports []report
	// digest identifies the list. ownership identifies the part of it that affects the owners.
	digest, ownership uint64
}

// newReportList wraps what one proxy tells its peers about its faulty, offered and yielded addresses,
// and computes two checksums. Heartbeats carry digest, so that a proxy resends its reports only to
// peers whose copy differs. ownership stays local, and covers only the addresses that the proxy
// declines to announce, so that a mere change in fault counts does not recompute who owns each address.
func newReportList(sorted []report) reportList {
	list := reportList{reports: sorted}
	for _, r := range sorted {
		list.digest += r.hash()
		if !r.isCandidate() {
			list.ownership += report{Key: r.Key, Stance: r.Stance}.hash()
		}
	}
	return list
}

func (l reportList) search(k addressKey) (index int, found bool) {
	return slices.BinarySearchFunc(l.reports, k, func(r report, k addressKey) int { return r.Key.compare(k) })
}

// of returns the report of an address, or the zero value.
func (l reportList) of(a netip.Addr) report {
	if i, found := l.search(a.As16()); found {
		return l.reports[i]
	}
	return report{}
}

// indexAfter returns the position of the first report whose key is greater than k.
func (l reportList) indexAfter(k addressKey) int {
	i, found := l.search(k)
	if found {
		return i + 1
	}
	return i
}

// keyRange holds the keys that are greater than After, and not greater than Through. The zero value is
// empty.
type keyRange struct{ After, Through addressKey }

// page returns the next reports after a key, and the range of keys in which there are no others. Each
// page applies by itself, so addresses that change all the time do not hold up the others.
func (l reportList) page(after addressKey) (keyRange, []report) {
	rest := l.reports[l.indexAfter(after):]
	if len(rest) <= reportsPerPage {
		return keyRange{After: after, Through: lastKey()}, rest
	}
	return keyRange{After: after, Through: rest[reportsPerPage-1].Key}, rest[:reportsPerPage]
}

// withPage updates this proxy's copy of a peer's reports, which say how well the peer serves each address.
// They may not fit in one heartbeat, so each heartbeat carries a page that replaces one range of addresses. A
// page that would grow the list beyond maxReports is ignored.
func (l reportList) withPage(keys keyRange, page []report) reportList {
	start := l.indexAfter(keys.After)
	end := l.indexAfter(keys.Through)
	size := len(l.reports) - (end - start) + len(page)
	if slices.Equal(l.reports[start:end], page) || size > maxReports {
		return l
	}
	return newReportList(slices.Concat(l.reports[:start], page, l.reports[end:]))
}

// isValidPage checks the per-address reports in a peer's heartbeat, before withPage merges them into a sorted
// list. They must be sorted, lie within the range of addresses that the heartbeat names, and have only known
// stances.
func isValidPage(keys keyRange, page []report) bool {
	previous := keys.After
	for _, r := range page {
		if r.Key.compare(previous) <= 0 || r.Stance > rejecting {
			return false
		}
		previous = r.Key
	}
	return previous.compare(keys.Through) <= 0
}

// packetsFor returns a peer's heartbeats for this interval. Normally that is one. While the peer lacks this
// proxy's current reports, which list the addresses that it has faults with, yields or offers to take, up to
// pagesPerTick heartbeats carry them in pages.
func (g *Group) packetsFor(p *peer) []Packet {
	if !g.assessed || !p.isHeard() || p.last.ReportsAck == g.reports.digest {
		p.cursor = addressKey{}
		return []Packet{*g.packetFor(p, p.last.header)}
	}

	var packets []Packet
	for range pagesPerTick {
		h := g.heartbeatFor(p, p.last.header)
		h.Page, h.reports = g.reports.page(p.cursor)
		packets = append(packets, Packet{To: p.Address, Data: p.sendKey.seal(h)})

		p.cursor = h.Page.Through
		if p.cursor == lastKey() {
			p.cursor = addressKey{}
			break
		}
	}
	return packets
}
