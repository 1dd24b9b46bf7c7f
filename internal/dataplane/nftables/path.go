package nftables

import (
	"fmt"
	"math"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const (
	// pathTimeout is how long the kernel remembers a connection attempt. A forwarding failure is
	// therefore reported for this long after the last client tried to connect.
	pathTimeout = 10 * time.Minute
	// A forwarding failure is reported if the last connection attempt came at least pathLag after the
	// last successful one.
	pathLag = 5 * time.Second
)

// pathCheck detects that client connections are being lost, for example to a firewall. Rules record
// the time of the last connection attempt in one nftables set, and the time of the last success in
// another. Attempts long after the last success indicate a fault.
type pathCheck struct {
	fault                dataplane.PathFault
	attempted, succeeded *set
}

func (l *layout) newPathCheck(name string, fault dataplane.PathFault) pathCheck {
	marks := func(suffix string) *set {
		return l.add(&set{name: name + suffix, keyType: typeMark, keyLen: 4, timeout: pathTimeout, userdata: userdataHost})
	}
	return pathCheck{fault, marks("_attempted"), marks("_succeeded")}
}

// pathChains returns two chains that run before and after all other forward chains, including those
// of iptables-legacy. A packet that reaches only the first was dropped by the host's firewall.
func (l *layout) pathChains() []chain {
	isNew := hasState(expr.CtStateBitNEW)
	isReply := []expr.Any{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, equal(1)}
	ours := markBits(markMask, markBase, expr.CmpOpEq)
	preservesSource := markBits(markMask|markPreserveSource, markBase|markPreserveSource, expr.CmpOpEq)
	record := func(s *set) []expr.Any {
		return []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: 1}, &expr.Dynset{SrcRegKey: 1, SetName: s.name, Operation: unix.NFT_DYNSET_OP_UPDATE}}
	}
	return []chain{
		{name: "forward_first", kind: "filter", hook: unix.NF_INET_FORWARD, priority: math.MinInt16, rules: [][]expr.Any{
			join(isNew, ours, record(l.forward.attempted)),
		}},
		{name: "forward_last", kind: "filter", hook: unix.NF_INET_FORWARD, priority: math.MaxInt16, rules: [][]expr.Any{
			join(isNew, ours, record(l.forward.succeeded), preservesSource, isInitialSYN(), record(l.reply.attempted)),
			join(preservesSource, isReply, tcpFlags(flagSyn|flagRst, 0, expr.CmpOpNeq), record(l.reply.succeeded)),
		}},
	}
}

var _ dataplane.PathMonitor = (*Dataplane)(nil)

// PathFaults returns the target pools whose connections are being lost, for example to a firewall.
// It implements dataplane.PathMonitor. Faults are detected per conntrack mark, so pools with the
// same targets and balancing settings get the same result.
func (d *Dataplane) PathFaults() (map[dataplane.PoolRef]dataplane.PathFault, error) {
	faults := map[mark]dataplane.PathFault{}
	for _, c := range []pathCheck{d.layout.reply, d.layout.forward} {
		lost := map[mark]time.Duration{}
		err := d.layout.elements(d.reads, c.attempted, func(e dumpedElement) { lost[markOf(e.key)] = e.expires })
		if err == nil {
			err = d.layout.elements(d.reads, c.succeeded, func(e dumpedElement) {
				if m := markOf(e.key); lost[m]-e.expires < pathLag {
					delete(lost, m)
				}
			})
		}
		if err != nil {
			return nil, fmt.Errorf("reading sets %s and %s: %w", c.attempted.name, c.succeeded.name, err)
		}
		for m := range lost {
			faults[m.withoutState()] = c.fault
		}
	}
	for m, ports := range d.sourcePorts.Load().byMark {
		if ports >= exhaustedSourcePorts {
			faults[m] = dataplane.SourcePortsExhausted
		}
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	out := map[dataplane.PoolRef]dataplane.PathFault{}
	for m, fault := range faults {
		if s := d.byMark[m]; s != nil {
			for p := range s.pools {
				out[dataplane.PoolRef{Tenant: s.key.Tenant, Pool: p.p.ID}] = fault
			}
		}
	}
	return out, nil
}
