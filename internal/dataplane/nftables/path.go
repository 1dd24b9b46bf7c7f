package nftables

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const (
	// pathTimeout is how long the kernel remembers a connection attempt. A forwarding failure is
	// therefore reported for this long after the last client tried to connect.
	pathTimeout = 10 * time.Minute
	// A fault is reported if the last connection attempt came at least this long after the last successful
	// one. A firewall decides at once, but a reply takes time.
	forwardLag = time.Second
	replyLag   = 5 * time.Second
)

// pathCheck detects that client connections are being lost, for example to a firewall. Rules record
// the time of the last connection attempt in one nftables set, and the time of the last success in
// another. Attempts long after the last success indicate a fault.
type pathCheck struct {
	fault                dataplane.PathFault
	attempted, succeeded *set
}

func (c pathCheck) lag() time.Duration {
	if c.fault == dataplane.NoReplies {
		return replyLag
	}
	return forwardLag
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
	return []chain{
		{name: "forward_first", kind: "filter", hook: unix.NF_INET_FORWARD, priority: math.MinInt16, rules: [][]expr.Any{
			join(isNew, ours, recordMark(l.forward.attempted)),
		}},
		{name: "forward_last", kind: "filter", hook: unix.NF_INET_FORWARD, priority: math.MaxInt16, rules: [][]expr.Any{
			join(isNew, ours, recordMark(l.forward.succeeded), preservesSource, isInitialSYN(), recordMark(l.reply.attempted)),
			join(preservesSource, isReply, tcpFlags(flagSyn|flagRst, 0, expr.CmpOpNeq), recordMark(l.reply.succeeded)),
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
				if m := markOf(e.key); lost[m]-e.expires < c.lag() {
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
	forwarding, err := d.ns.sysctls(forwarding4, forwarding6)
	if err != nil {
		return nil, err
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
	if forwarding[forwarding4] == "0" {
		d.addForwardingFaults(out, d.layout.v4)
	}
	if forwarding[forwarding6] == "0" {
		d.addForwardingFaults(out, d.layout.v6)
	}
	return out, nil
}

// addForwardingFaults adds the pools of an IP family that the host has stopped forwarding.
func (d *Dataplane) addForwardingFaults(faults map[dataplane.PoolRef]dataplane.PathFault, of *family) {
	if d.forwardingDisabled[of] != "" {
		return // Forwarding was never enabled, so the frontends are rejected.
	}
	for id, f := range d.frontends {
		if d.layout.familyOf(id.Address) != of {
			continue
		}
		for _, p := range f.pools {
			faults[dataplane.PoolRef{Tenant: id.Tenant, Pool: p.p.ID}] = dataplane.ForwardingDisabled
		}
	}
}

// ProbePath implements dataplane.PathMonitor.
func (d *Dataplane) ProbePath(local, peer netip.Addr, port netip.AddrPort) error {
	if local.Is4() != port.Addr().Is4() || local.Is4() != peer.Is4() {
		return errors.New("the addresses must have the same IP family")
	}

	// Linux gives its own connections lower ports by default.
	const firstPort, ports = 61000, 4000
	from := netip.AddrPortFrom(local, firstPort+rand.N[uint16](ports))
	if err := d.probes.send(buildSegment(from, port, flagSyn, 0), peer); err != nil {
		return err
	}
	return d.probes.send(buildSegment(from, port, flagRst, 1), peer)
}
