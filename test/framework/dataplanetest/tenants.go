package dataplanetest

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// tenantScenarios returns the conformance tests for the isolation of tenants that share a proxy. One tenant's
// drains, suspension, invalid configuration or port conflict must not affect another.
func tenantScenarios() []scenario {
	return []scenario{
		{
			name: "SharedAddress", description: "Two tenants can use different ports of one address independently", targets: 2,
			requires: func() []service { return []service{web(m(1)), neighbor(m(2))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1)), neighbor(m(2)))
				w.expectTargets(vip(1, 80), 1)
				w.expectTargets(vip(1, 81), 2)
				c := w.dial(vip(1, 81))
				p.apply(web(draining(m(1))), neighbor(m(2)))
				w.expectRejected(noSource, vip(1, 80))
				w.expectTargets(vip(1, 81), 2)
				// Draining m2 in one tenant must not drain it in the other.
				p.apply(web(draining(m(2)), m(1)), neighbor(m(2)))
				w.expectTargets(vip(1, 80), 1)
				w.expectTargets(vip(1, 81), 2)
				p.apply(neighbor(m(2)))
				w.expectUnreachable(noSource, vip(1, 80))
				w.expectTargets(vip(1, 81), 2)
				w.expectAlive("other tenant's connection", c)
				if n := len(p.observe().Draining["neighbor"]); n > 0 {
					w.Errorf("other tenant has %d draining targets, want 0", n)
				}
			},
		},
		{
			name: "PermissionWithdrawn", description: "Withdrawing a tenant's permission closes its connections, even draining ones", targets: 2,
			requires: func() []service { return []service{web(m(1)), neighbor(m(2))} },
			run:      testPermissionWithdrawn,
		},
		{
			name: "InvalidConfig", description: "Invalid configuration affects only its own port", targets: 2,
			requires: func() []service { return []service{web(m(1)), neighbor(m(2))} },
			run:      testInvalidConfig,
		},
		{
			name: "PortInUse", description: "A port that another program has bound is served or reported as rejected, and other ports are unaffected", targets: 2,
			requires: func() []service { return []service{web(m(1)), neighbor(m(2))} },
			run: func(w *testEnv, p *proxy) {
				lb := w.hosts[0]
				if w.factory.Addresses == Routed {
					lb.ns.LocalRoute(vips)
					w.must(w.net.Err())
				}
				l, err := lb.ns.Listen("tcp", vip(1, 80).String())
				w.must(err)
				defer l.Close()
				both := []service{web(m(1)), neighbor(m(2))}
				rejected := p.applyConfig(buildConfig(both...)).Outcome.Rejected
				w.expectTargets(vip(1, 81), 2)
				switch {
				case len(rejected) == 0:
				case len(rejected) == 1 && both[0].isAffectedBy(rejected[0]) && rejected[0].Message != "":
					l.Close()
					p.apply(both...)
				default:
					w.Errorf("unexpected rejections: %v", rejected)
				}
				w.expectTargets(vip(1, 80), 1)
			},
		},
	}
}

// neighbor returns a second tenant's service, which shares its IP address with the service that
// web() returns.
func neighbor(targets ...lb.Target) service {
	s := web(targets...)
	s.tenant, s.name, s.addr = "neighbor", "web", vip(1, 81)
	return s
}

// testInvalidConfig applies invalid configurations for one tenant and checks that another tenant is
// unaffected. As the real proxy does, it first removes the frontends that the data plane's Check
// method rejects.
func testInvalidConfig(w *testEnv, p *proxy) {
	bad := map[string]func(*lb.Snapshot){
		"no such protocol": func(s *lb.Snapshot) { s.Frontends[0].ID.Protocol = "QUIC" },
		"no pool":          func(s *lb.Snapshot) { clear(s.Pools) },
		"no group":         func(s *lb.Snapshot) { clear(s.Groups) },
		"no target port": func(s *lb.Snapshot) {
			for _, p := range s.Pools {
				p.Port = 0
			}
		},
		"targets of the other IP family":  func(s *lb.Snapshot) { s.Groups["web"].Targets = []lb.Target{m6(1)} },
		"target without an address":       func(s *lb.Snapshot) { s.Groups["web"].Targets[0].Address = netip.Addr{} },
		"target with a broadcast address": func(s *lb.Snapshot) { s.Groups["web"].Targets[0].Address = netip.MustParseAddr("255.255.255.255") },
		"huge weight":                     func(s *lb.Snapshot) { s.Groups["web"].Targets[0].Weight = 1 << 40 },
	}
	p.apply(web(m(1)), neighbor(m(2)))
	c := w.dial(vip(1, 81))
	for _, name := range slices.Sorted(maps.Keys(bad)) {
		corrupt := bad[name]
		next := buildConfig(web(m(1)), neighbor(m(2)))
		corrupt(next.Tenants[shop])
		next = removeRejected(next, p.check(next))
		out := p.applyConfig(next).Outcome
		for _, problem := range out.Rejected {
			if problem.Object.Namespace != string(shop) {
				w.Errorf("%s: another tenant's frontend was rejected: %v", name, problem)
			}
		}
		w.Log("with ", name)
		w.expectTargets(vip(1, 81), 2)
		w.expectAlive("other tenant's connection", c)
		for _, n := range []int{1, 2} { // Valid configurations must work again afterward.
			p.apply(web(m(n)), neighbor(m(2)))
			w.expectTargets(vip(1, 80), n)
		}
	}
}

// removeRejected removes the rejected frontends from p and returns p.
func removeRejected(p *lb.Config, problems []lb.Problem) *lb.Config {
	for _, s := range p.Tenants {
		s.Frontends = slices.DeleteFunc(s.Frontends, func(f *lb.Frontend) bool {
			return slices.ContainsFunc(problems, func(p lb.Problem) bool {
				o := p.Object
				return p.Effect == lb.Rejected && o.Namespace == string(f.ID.Tenant) && o.Name == f.ID.LoadBalancer &&
					(o.Port == 0 || o.Port == f.ID.Port && (o.Protocol == "" || o.Protocol == f.ID.Protocol))
			})
		})
	}
	rebuildListeners(p)
	return p
}
