package nftables

import (
	"fmt"
	"maps"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

const (
	// pathTimeout is how long the kernel remembers a connection attempt. A forwarding failure is
	// therefore reported for this long after the last client tried to connect.
	pathTimeout = 10 * time.Minute
	// A fault is reported if the last connection attempt came at least this long after the last successful
	// one.
	forwardLag = time.Second
	// crowdedPathSet is a size near the kernel's limit of 65,535 elements, which includes expired ones.
	crowdedPathSet = 60000
)

// pathCheck detects that client connections are being lost, for example to a firewall. Rules record
// the time of the last connection attempt in one nftables set, and the time of the last success in
// another. Attempts long after the last success indicate a fault.
type pathCheck struct {
	attempted, succeeded *nft.Set
}

// newForwardCheck returns the check for dropped connections. Its keys are conntrack marks.
func (l *layout) newForwardCheck() pathCheck {
	marks := func(name string) *nft.Set {
		return l.add(&nft.Set{Name: name, KeyType: nft.TypeMark, KeyLen: 4, Timeout: pathTimeout, Userdata: userdataHost})
	}
	return pathCheck{attempted: marks("forward_attempted"), succeeded: marks("forward_succeeded")}
}

// pathChains returns two chains that run before and after all other forward chains, including those
// of iptables-legacy. A packet that reaches only the first was dropped by the host's firewall.
func (l *layout) pathChains() []nft.Chain {
	isNew := nft.HasState(nft.StateNew)
	ours := markBitsAre(markMask, markBase)

	first := nft.FilterChain("forward_first", unix.NF_INET_FORWARD, netfilter.PriorityForwardFirst)
	first.Add(isNew, ours, l.forward.attempted.Record(nft.ConntrackMark()))

	last := nft.FilterChain("forward_last", unix.NF_INET_FORWARD, netfilter.PriorityForwardLast)
	last.Add(isNew, ours, l.forward.succeeded.Record(nft.ConntrackMark()))
	last.Add(nft.LacksState(nft.StateEstablished), nft.Jump(chainUnserved))
	if !l.disableHandshakes {
		// Most packets can skip the remaining rules.
		last.Add(nft.LacksTCPFlag(nft.SYN), nft.Accept())
		for _, f := range l.families() {
			last.Add(l.handshakes.For(f.IP).DetectLostACK())
		}
	}
	return []nft.Chain{first, last}
}

// readLost returns the conntrack marks whose new connections the host's firewall is dropping, each with the
// time of its last attempt. For those, the chain before the firewall has recorded an attempt, but the chain
// after it has no success, or only an older one.
func (c pathCheck) readLost(conn *nl.Conn, table nft.Table) (map[mark]time.Time, error) {
	attempted, _, err := readLastSeen(conn, table, c.attempted)
	if err != nil {
		return nil, err
	}
	succeeded, isFull, err := readLastSeen(conn, table, c.succeeded)
	if err != nil {
		return nil, err
	}

	maps.DeleteFunc(attempted, func(key mark, attempt time.Time) bool {
		success, found := succeeded[key]
		if !found {
			return isFull // The kernel had no room to record a success.
		}
		return attempt.Sub(success) < forwardLag
	})
	return attempted, nil
}

// readLastSeen returns when the rules around the host's firewall last saw a new connection with each
// conntrack mark, which it derives from the remaining lifetime of the elements of s. isFull means that s may
// have had no room for some marks.
func readLastSeen(conn *nl.Conn, table nft.Table, s *nft.Set) (seen map[mark]time.Time, isFull bool, err error) {
	seen = map[mark]time.Time{}
	now, elements := time.Now(), 0
	err = table.Elements(conn, s, func(e nft.Element) {
		elements++
		key := markOf(e.Key).withoutState()
		seen[key] = latest(seen[key], now.Add(e.Expires-pathTimeout))
	})
	if err != nil {
		return nil, false, fmt.Errorf("reading set %s: %w", s.Name, err)
	}
	return seen, elements >= crowdedPathSet, nil
}

var _ dataplane.TargetMonitor = (*Dataplane)(nil)

// TargetFaults implements dataplane.TargetMonitor. It returns the targets for which direct forwarding fails.
func (d *Dataplane) TargetFaults() (map[dataplane.PoolRef][]dataplane.TargetFault, error) {
	return d.direct.TargetFaults()
}

var _ dataplane.PathMonitor = (*Dataplane)(nil)

// PathFaults returns the target pools whose connections are being lost, for example to a firewall.
// It implements dataplane.PathMonitor. Faults are detected per conntrack mark, so pools with the
// same targets and balancing settings get the same result.
func (d *Dataplane) PathFaults() (map[dataplane.PoolRef]dataplane.PathFault, error) {
	dropped, err := d.layout.forward.readLost(d.conns.reads, d.layout.table)
	if err != nil {
		return nil, err
	}

	faults := map[mark]dataplane.PathFault{}
	for key := range dropped {
		faults[key] = dataplane.ForwardDropped
	}
	for m, ports := range d.limiter.sourcePorts.Load().byMark {
		if ports >= d.layout.sourcePorts.exhaustedAt() {
			faults[m] = dataplane.SourcePortsExhausted
		}
	}
	forwarding, err := d.conns.ns.sysctls(forwarding4, forwarding6)
	if err != nil {
		return nil, err
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	out := map[dataplane.PoolRef]dataplane.PathFault{}
	for m, fault := range faults {
		if s := d.model.slotTables.byMark[m]; s != nil {
			for p := range s.pools {
				out[dataplane.PoolRef{Tenant: s.key.Tenant, Pool: p.p.ID}] = fault
			}
		}
	}
	if forwarding[forwarding4] == "0" {
		d.model.addForwardingFaults(out, d.layout.v4)
	}
	if forwarding[forwarding6] == "0" {
		d.model.addForwardingFaults(out, d.layout.v6)
	}
	return out, nil
}

// addForwardingFaults adds the pools of an IP family that the host has stopped forwarding.
func (m *tableModel) addForwardingFaults(faults map[dataplane.PoolRef]dataplane.PathFault, of *family) {
	if m.forwardingDisabled[of] != "" {
		return // Forwarding was never enabled, so the frontends are rejected.
	}
	for id, f := range m.frontends {
		if m.layout.familyOf(id.Address) != of {
			continue
		}
		for _, p := range f.pools {
			faults[dataplane.PoolRef{Tenant: id.Tenant, Pool: p.p.ID}] = dataplane.ForwardingDisabled
		}
	}
}
