package nftables

import (
	"errors"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// flushChangedRoutes schedules conntrack scans after ports were added or changed, because existing flows
// follow their conntrack entries and ignore the new rules. The scans end the flows that began before their
// port was served, that new source ranges exclude, or that use UDP and lead to the previous targets.
func (d *drainTracker) flushChangedRoutes(replaced replacedState) {
	for _, s := range replaced.sockets {
		old, udp := replaced.routes[s], s.key.Protocol == lb.UDP
		// A host can have many TCP entries, so search them only once, after the proxy starts.
		if s.have != nil && (udp && old == nil || d.fullScan) {
			d.flushes[flush{opened: s.key}] = 0
		}
		if old == nil {
			continue
		}
		newSources := s.have != nil && s.have.sources != nil && s.have.sources != old.sources
		if newSources || udp && (!old.equal(s.have) || !slices.Equal(old.backends, s.have.backends)) {
			for _, b := range old.backends {
				d.flushes[flush{tag: b.tag}] = 0
			}
		}
	}
}

// queueUntranslated queues the deletion of UDP flows and TCP handshakes that started before their
// port was served. They bypass the NAT rules for as long as the client keeps sending.
func (s *scan) queueUntranslated(conn *nl.Conn) (err error) {
	type filter struct{ family, protocol byte }
	filters := map[filter]bool{}
	for f := range s.flushes {
		if protocol, ok := map[lb.Protocol]byte{lb.UDP: unix.IPPROTO_UDP, lb.TCP: unix.IPPROTO_TCP}[f.opened.Protocol]; ok && f.opened.Address.IsValid() {
			filters[filter{s.model.layout.familyOf(f.opened.Address).Family, protocol}] = true
		}
	}
	for by := range filters {
		err = errors.Join(err, dumpProtocolFlows(conn, by.family, by.protocol, func(f *flow) {
			unanswered := f.protocol == unix.IPPROTO_UDP || f.state <= tcpSynSent
			isUntranslated := !f.mark.isFairlead() && f.mark != markForKubeProxy
			if f.protocol == by.protocol && unanswered && isUntranslated && s.flushes[flush{opened: f.socket()}] {
				s.queue.toDelete = append(s.queue.toDelete, f.clone())
			}
		}))
	}
	return err
}

// isMisrouted reports whether UDP flow f, which slot table sp routed, contradicts the current configuration.
// A flow may stay on a draining target. The scan deletes the entry of a misrouted flow, because a client that
// keeps sending would otherwise never reach the current targets.
func (m *tableModel) isMisrouted(f *flow, sp *slotTable) bool {
	s := m.sockets[f.socket()]
	if s == nil {
		return true
	}
	b, ok := s.have.backend(sp.tag, f.target.Port())
	if !ok || (b.mark^f.mark)&markPreserveSource != 0 {
		return true
	}
	current, a := m.slotTables.byMark[b.mark], f.target.Addr()
	if current == nil || current.group == nil { // The kernel rejected an update of this port.
		return false
	}
	_, configured := current.group.addresses[a]
	return !configured || m.slotTables.health.Status(current.key.Check, a) == lb.Unhealthy && !slices.Contains(current.have, a)
}

// isForbidden reports whether the source ranges or the tenant's Permission exclude connection f. c and l are
// the drains of its route and its target, and may be nil. The scan terminates such a connection at once, so
// that revoked access does not last until the client disconnects.
func (m *tableModel) isForbidden(f *flow, sp *slotTable, c *drainingRoute, l *drainingTarget) bool {
	var front *frontend
	if c != nil {
		front = m.frontends[c.id]
	} else if s := m.sockets[f.socket()]; s != nil {
		front = m.frontends[s.frontend()]
	}
	if front != nil && !front.f.AllowsClient(f.client.Addr()) {
		return true
	}
	if c != nil && c.successor != nil && !c.successor.AllowsClient(f.client.Addr()) {
		return true
	}
	if c == nil && l == nil || m.config == nil {
		return false
	}
	tenant, _, _ := strings.Cut(sp.comment, " ") // Unlike sp.key, the comment survives a restart.
	p := m.config.Permissions[lb.TenantID(tenant)]
	if c != nil && !p.AllowsFrontend(c.class, front == nil) {
		return true
	}
	// If kube-proxy translated the connection, f.target may be a Pod instead of the target.
	return (l != nil || f.mark&markDelegated == 0) && !p.AllowsTarget(f.target.Addr())
}

// isDisconnected reports whether connection f leads to a target in Config.Disconnected.
func (m *tableModel) isDisconnected(f *flow) bool {
	s := m.sockets[f.socket()]
	if s == nil || m.config == nil {
		return false
	}
	front := m.frontends[s.frontend()]
	return front != nil && m.config.IsDisconnected(front.f, f.target.Addr())
}
