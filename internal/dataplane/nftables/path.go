package nftables

import (
	"fmt"
	"maps"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/netfilter"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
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

// pathChains returns the chains that run before and after the host's forward chains, including those of
// iptables-legacy. A connection whose first packet reaches only the former was dropped by the firewall.
func (l *layout) pathChains() []nft.Chain {
	ours := markBitsAre(markMask, markBase)

	unanswered := nft.Chain{Name: "forward_unanswered"}
	unanswered.Add(ours, nft.LacksStatus(nft.StatusConfirmed), l.forward.attempted.Record(nft.ConntrackMark()))
	unanswered.Add(nft.Goto(chainUnserved))

	before := nft.FilterChain("forward", unix.NF_INET_FORWARD, netfilter.PriorityForwardFirst)
	before.Add(nft.LacksState(nft.StateEstablished), nft.Goto(unanswered.Name))
	if !l.disableHandshakes {
		before.Add(nft.HasTCPFlag(nft.SYN), nft.Goto(chainSYNACK))
	}

	synACK := nft.Chain{Name: chainSYNACK}
	for _, f := range l.families() {
		synACK.Add(l.handshakes.For(f.IP).DetectLostACK())
	}

	// This chain translates nothing. It has the type nat so that the later packets of a connection skip it.
	after := nft.NATChain("forwarded", unix.NF_INET_POST_ROUTING, netfilter.PriorityForwarded)
	succeed := l.forward.succeeded.Record(nft.ConntrackMark())
	after.Add(ours, isIncoming(), succeed, nft.Accept())
	after.Add(ours, nft.SourceIsNotLocal(), succeed) // A bridged packet has no input interface here.

	return []nft.Chain{unanswered, synACK, before, after}
}

// readLost returns the keys whose connections are being lost, each with the time of its last attempt.
func (d *Dataplane) readLost(c pathCheck) (map[mark]time.Time, error) {
	attempted, _, err := d.readLastSeen(c.attempted)
	if err != nil {
		return nil, err
	}
	succeeded, isFull, err := d.readLastSeen(c.succeeded)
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

// readLastSeen returns when the rules last recorded each key in s.
func (d *Dataplane) readLastSeen(s *nft.Set) (seen map[mark]time.Time, isFull bool, err error) {
	seen = map[mark]time.Time{}
	now, elements := time.Now(), 0
	err = d.layout.table.Elements(d.reads, s, func(e nft.Element) {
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
	dropped, err := d.readLost(d.layout.forward)
	if err != nil {
		return nil, err
	}

	faults := map[mark]dataplane.PathFault{}
	for key := range dropped {
		faults[key] = dataplane.ForwardDropped
	}
	for m, ports := range d.sourcePorts.Load().byMark {
		if ports >= d.layout.sourcePorts.exhaustedAt() {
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
