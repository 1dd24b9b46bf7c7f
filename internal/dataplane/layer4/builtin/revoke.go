package builtin

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// abortForbidden ends the sessions that a tenant's Permission or a frontend's source ranges no
// longer allow. Call it after applying changes, so that no such session can start afterwards.
func (d *Dataplane) abortForbidden(next *lb.Config, changes *lb.Changes) {
	tenants := map[lb.TenantID]bool{}
	for _, c := range changes.Permissions {
		tenants[c.Tenant] = true
	}
	for _, c := range changes.Frontends {
		tenants[c.ID.Tenant] = true
		if c.Old != nil && c.New != nil && !slices.Equal(c.Old.Sources, c.New.Sources) {
			for _, f := range d.frontends[c.ID].distinct {
				f.abortExcluded(c.New)
			}
		}
	}
	if len(tenants) == 0 {
		return
	}
	for _, f := range d.tracker.retired() {
		switch current := d.frontends[f.id]; {
		case !tenants[f.id.Tenant]:
		case !next.Permissions[f.id.Tenant].AllowsFrontend(f.config.Load().Class, current == nil):
			f.abortAll()
		case current != nil:
			f.abortExcluded(current.Frontend)
		}
	}
	for _, m := range d.tracker.drainingTargets() {
		if t := m.shared.tenant; tenants[t] && !next.Permissions[t].AllowsTarget(m.shared.key.Address) {
			m.sessions.abortIf(&m.mu, anySession)
		}
	}
}

// abortDisconnected ends the sessions of the targets that were added to Config.Disconnected. Other pools of
// the same group keep their sessions, because they can have another health check.
func (d *Dataplane) abortDisconnected(changes []lb.DisconnectionChange) {
	for _, c := range changes {
		p := d.pools[poolKey{c.Target.Tenant, c.Target.Pool}]
		if !c.Added || p == nil {
			continue
		}

		usesPool := func(s session) bool { return s.frontend().config.Load().pool == p }
		for key, m := range p.config.Load().table.group.targets {
			if key.Address == c.Target.Address {
				m.sessions.abortIf(&m.mu, usesPool)
			}
		}
	}
}

// RestrictDraining ends the draining sessions of the given frontends that their source ranges exclude.
// It is for frontends that have moved to another data plane.
func (d *Dataplane) RestrictDraining(frontends map[lb.FrontendID]*lb.Frontend) {
	for _, f := range d.tracker.retired() {
		if current := frontends[f.id]; current != nil {
			f.abortExcluded(current)
		}
	}
}

// abortExcluded ends the sessions of clients outside the source ranges of config.
func (f *frontend) abortExcluded(config *lb.Frontend) {
	f.sessions.abortIf(&f.mu, func(c session) bool { return !config.AllowsClient(c.clientAddr()) })
}
