package nftables

import (
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

const (
	chainReusedPort = "reused_port"
	// reuseInterval leaves time for a scan before a client retransmits its SYN, which is after a second.
	reuseInterval = 250 * time.Millisecond
	// reuseTimeout is how long the kernel remembers that it has dropped a SYN.
	reuseTimeout = time.Second
)

// reusedPortRule matches a new connection that would follow the conntrack entry of an earlier one to a
// failed target.
func reusedPortRule() nft.Rule {
	targetFailed := markBitsAre(markMask|markTargetFailed, markBase|markTargetFailed)
	return nft.Join(targetFailed, isInitialSYN(), nft.Goto(chainReusedPort))
}

// reusedPortChain drops the SYN and requests a scan, because a rule cannot delete a conntrack entry.
func (l *layout) reusedPortChain() nft.Chain {
	return nft.Chain{Name: chainReusedPort, Rules: []nft.Rule{
		setMarkBits(markClientReset, markClientReset),
		l.reused.Record(nft.ConntrackMark()),
		nft.Drop(),
	}}
}

// flushReusedPorts unblocks the clients that reconnect from the same port after their target has failed. The
// rules drop such a SYN, because the old conntrack entry would lead it to that target. flushReusedPorts
// schedules a scan, which deletes the entry before the client retransmits.
func (d *Dataplane) flushReusedPorts() {
	var marks []mark
	// checkDrift reports and repairs a table that cannot be read.
	_ = d.layout.table.Elements(d.conns.reads, d.layout.reused, func(e nft.Element) { marks = append(marks, markOf(e.Key)) })
	if len(marks) == 0 {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	for _, m := range marks {
		if sp := d.model.slotTables.byMark[m.withoutState()]; sp != nil {
			d.drains.flushes[flush{tag: sp.tag}] = 0
		}
	}
	d.drains.requestScan()
}

// hasFailedTarget reports whether the target of f is unhealthy or was removed, and gets no new connections.
func (s *scan) hasFailedTarget(f *flow, sp *slotTable) bool {
	a := f.target.Addr()
	failed := s.flushes[flush{tag: sp.tag, address: a}] || s.flushes[flush{mark: sp.mark, tag: sp.tag, address: a}]
	if s.fullScan && sp.group != nil { // The target may have failed while no proxy ran.
		_, configured := sp.group.addresses[a]
		failed = failed || !configured || s.model.slotTables.health.Status(sp.key.Check, a) == lb.Unhealthy
	}
	return failed && !slices.Contains(sp.have, a)
}

// avoidFailedTarget keeps the entry of f from leading new traffic to a failed target. It reports whether it
// has queued the entry for deletion.
func (s *scan) avoidFailedTarget(f *flow, sp *slotTable) (deleted bool) {
	switch {
	case f.mark.isReused() && slices.Contains(sp.have, f.target.Addr()):
		s.queue.toUnmark = append(s.queue.toUnmark, f.clone()) // The target has recovered.
		return false
	case f.mark.isReused():
	case !s.hasFailedTarget(f, sp):
		return false
	case f.protocol == unix.IPPROTO_TCP && f.state > tcpSynSent:
		// A target that fails its health check may still serve its open connections. Deleting the entry of
		// a closed one could hit a new connection that has reused the port since the dump.
		if f.mark&markTargetFailed == 0 {
			s.queue.toMark = append(s.queue.toMark, f.clone())
		}
		return false
	}

	s.queue.toDelete = append(s.queue.toDelete, f.clone())
	return true
}

// avoidDrainingTarget keeps a new connection from reviving the closed entry f. A drain does not wait
// for such an entry, so its target can stop before the entry expires.
func (s *scan) avoidDrainingTarget(f *flow, sp *slotTable) {
	target := s.drains.targets[drainingTargetKey{sp.tag, f.target.Addr()}]
	route := s.drains.routes[drainingRouteKey{f.socket(), sp.tag, f.target.Port()}]
	if !f.closeInitiated && (target != nil || route != nil) {
		s.queue.toMark = append(s.queue.toMark, f.clone())
	}
}
