package nftables

import (
	"errors"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/lb"
	"golang.org/x/sys/unix"
)

// flushChangedRoutes schedules conntrack scans for the port changes that affect existing flows.
func (d *Dataplane) flushChangedRoutes(replaced replacedState) {
	for _, s := range replaced.sockets {
		old, udp := replaced.routes[s], s.key.Protocol == lb.UDP
		if udp && s.have != nil && (old == nil || d.drains.fullScan) {
			d.drains.flushes[flush{opened: s.key}] = 0
		}
		if old == nil {
			continue
		}
		newSources := s.have != nil && s.have.sources != nil && s.have.sources != old.sources
		if newSources || udp && !old.equal(s.have) {
			d.drains.flushes[flush{tag: old.tag}] = 0
		}
	}
}

// queueUntranslated queues the deletion of UDP flows that started before their port was served.
// Such a flow bypasses the NAT rules for as long as its client keeps sending.
func (s *scan) queueUntranslated() (err error) {
	families := map[byte]bool{}
	for f := range s.flushes {
		if a := f.opened.Address; a.IsValid() {
			families[s.d.layout.familyOf(a).nfproto] = true
		}
	}
	for family := range families {
		err = errors.Join(err, dumpUDPFlows(s.d.flows, family, func(f *flow) {
			if f.protocol == unix.IPPROTO_UDP && !f.mark.isFairlead() && s.flushes[flush{opened: f.socket()}] {
				s.toDelete = append(s.toDelete, f.clone())
			}
		}))
	}
	return err
}

// isMisrouted reports whether UDP flow f, which slot table sp routed, contradicts the current
// configuration. A flow may stay on a draining target.
func (d *Dataplane) isMisrouted(f *flow, sp *slotTable) bool {
	s := d.sockets[f.socket()]
	if s == nil || s.have == nil || s.have.tag != sp.tag || s.have.port != f.target.Port() || (s.have.mark^f.mark)&markPreserveSource != 0 {
		return true
	}
	current, a := d.byMark[s.have.mark], f.target.Addr()
	if current == nil || current.group == nil { // The kernel rejected an update of this port.
		return false
	}
	_, configured := current.group.addresses[a]
	return !configured || d.health.Status(current.key.Check, a) == lb.Unhealthy && !slices.Contains(current.have, a)
}

// isForbidden reports whether the source ranges or the tenant's Permission exclude connection f.
// c and l are the drains of its route and its target, and may be nil.
func (d *Dataplane) isForbidden(f *flow, sp *slotTable, c *drainingRoute, l *drainingTarget) bool {
	var front *frontend
	if c != nil {
		front = d.frontends[c.id]
	} else if s := d.sockets[f.socket()]; s != nil {
		front = d.frontends[s.owner]
	}
	if front != nil && !front.f.AllowsClient(f.client.Addr()) {
		return true
	}
	if c == nil && l == nil || d.config == nil {
		return false
	}
	tenant, _, _ := strings.Cut(sp.comment, " ") // Unlike sp.key, the comment survives a restart.
	p := d.config.Permissions[lb.TenantID(tenant)]
	if c != nil && !p.AllowsFrontend(c.class, front == nil) {
		return true
	}
	// If kube-proxy translated the connection, f.target may be a Pod instead of the target.
	return (l != nil || f.mark&markDelegated == 0) && !p.AllowsTarget(f.target.Addr())
}
