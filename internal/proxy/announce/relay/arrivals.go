package relay

import (
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const arrivalsChain = "arrivals"

// arrivalRules returns the rules that count what neighbors send to the addresses, apart from the segments
// of open TCP connections, which the ring may have relayed.
func (r *Ring) arrivalRules() [][]expr.Any {
	fromNeighbor := []expr.Any{
		&expr.Meta{Key: expr.MetaKeyIIF, Register: 1},
		compare(expr.CmpOpEq, binaryutil.NativeEndian.PutUint32(uint32(r.ifindex))...),
	}
	count := append(r.isRelayed(r.offsets().destination), &expr.Counter{})

	return [][]expr.Any{
		slices.Concat(fromNeighbor, tcpFlags(flagSYN|flagACK, flagSYN), count),
		slices.Concat(fromNeighbor, protocol(unix.IPPROTO_UDP), count),
		slices.Concat(fromNeighbor, protocol(unix.IPPROTO_SCTP), count),
	}
}

// Arrivals returns a counter of the new TCP connections and the other packets that neighbors send to the
// addresses. It needs Settings.CountArrivals, restarts when the Settings change, and is 0 without the table.
func (r *Ring) Arrivals() uint64 {
	if !r.installed {
		return 0
	}
	rules, err := r.conn.GetRules(r.table, &nftables.Chain{Name: arrivalsChain})
	if err != nil {
		r.Close() // The next Sync replaces the table, or reports the error.
		return 0
	}

	var packets uint64
	for _, rule := range rules {
		for _, e := range rule.Exprs {
			if counter, ok := e.(*expr.Counter); ok {
				packets += counter.Packets
			}
		}
	}
	return packets
}
