package dataplanetest

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
)

// testPermissionWithdrawn withdraws each kind of permission from a connection that would otherwise
// drain without a time limit.
func testPermissionWithdrawn(w *testEnv, p *proxy) {
	s, kept := web(m(1)), longLivedService()
	s.front.Class, kept.front.Class = "public", "internal"
	apply := func(permission lb.Permission, services ...service) {
		config := buildConfig(append(services, neighbor())...)
		config.Permissions = map[lb.TenantID]*lb.Permission{shop: &permission}
		p.applyConfig(config)
	}
	p.apply(neighbor(m(1)), kept)
	otherTenant, permitted := w.dial(neighbor().addr), w.dial(kept.addr)
	granted := lb.Permission{Classes: []string{"public", "internal"}, Targets: netip.MustParsePrefix("10.3.0.0/24")}
	for _, step := range []struct {
		name       string
		permission lb.Permission
		remaining  []service
	}{
		{"target", lb.Permission{Targets: netip.PrefixFrom(m(2).Address, 32)}, []service{kept, web()}},
		{"class", lb.Permission{Classes: []string{"internal"}}, []service{kept}},
		{"deletion", lb.Permission{Deleting: true}, []service{kept}},
		{"suspension", lb.Permission{Suspended: true}, nil},
	} {
		apply(granted, s, kept)
		c := w.dial(s.addr)
		apply(granted, step.remaining...)
		w.expectAlive(step.name+": permitted connection", c, permitted)
		apply(step.permission, step.remaining...)
		w.waitClosed(step.name+": the connection is closed", c)
		w.expectAlive(step.name+": another tenant's draining connection", otherTenant)
	}
	w.waitUntil("the ports are drained", func() bool { return len(p.observe().Closing) == 0 })
}
