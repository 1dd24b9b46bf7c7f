package relay

import (
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

const arrivalsChain = "arrivals"

// arrivalRules returns the rules that count what neighbors send to the addresses, apart from the segments
// of open TCP connections, which the ring may have relayed.
func (r *Ring) arrivalRules() []nft.Rule {
	fromNeighbor := nft.InputInterface().Is(nft.Host32(uint32(r.ifindex))...)
	count := nft.Join(r.ip.Destination().In(r.set), nft.CountInRule())

	return []nft.Rule{
		nft.Join(fromNeighbor, nft.TCPFlagsAre(nft.SYN|nft.ACK, nft.SYN), count),
		nft.Join(fromNeighbor, nft.IsUDP(), count),
		nft.Join(fromNeighbor, nft.IsProtocol(unix.IPPROTO_SCTP), count),
	}
}

// Arrivals returns a counter of the new TCP connections and the other packets that neighbors send to the
// addresses. It needs Settings.CountArrivals, restarts when the Settings change, and is 0 without the table.
func (r *Ring) Arrivals() uint64 {
	if !r.installed {
		return 0
	}
	packets, err := r.conn.Packets(r.table, arrivalsChain)
	if err != nil {
		r.Close() // The next Sync replaces the table, or reports the error.
		return 0
	}
	return packets
}
