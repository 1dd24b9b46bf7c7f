package dataplanetest

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/lb"
)

func tenantFlows() []flow {
	return []flow{
		{
			name: "SharedAddress", says: "Two tenants can use different ports of one address independently", members: 2,
			needs: func() []service { return []service{web(m(1)), neighbour(m(2))} },
			run: func(w *world, p *proxy) {
				p.apply(web(m(1)), neighbour(m(2)))
				w.only(vip(1, 80), 1)
				w.only(vip(1, 81), 2)
				c := w.dial(vip(1, 81))
				p.apply(web(draining(m(1))), neighbour(m(2)))
				w.turnedAway(noSource, vip(1, 80))
				w.only(vip(1, 81), 2)
				// Draining m2 in one tenant must not drain it in the other.
				p.apply(web(draining(m(2)), m(1)), neighbour(m(2)))
				w.only(vip(1, 80), 1)
				w.only(vip(1, 81), 2)
				p.apply(neighbour(m(2)))
				w.unserved(noSource, vip(1, 80))
				w.only(vip(1, 81), 2)
				w.works("other tenant's connection", c)
				if n := len(p.observe().Draining["neighbor"]); n > 0 {
					w.Errorf("other tenant has %d draining targets, want 0", n)
				}
			},
		},
		{
			name: "InvalidConfig", says: "Invalid configuration affects only its own port", members: 2,
			needs: func() []service { return []service{web(m(1)), neighbour(m(2))} },
			run:   impossible,
		},
		{
			name: "PortInUse", says: "A port that another program has bound is served or reported as rejected, and other ports are unaffected", members: 2,
			needs: func() []service { return []service{web(m(1)), neighbour(m(2))} },
			run: func(w *world, p *proxy) {
				lb := w.hosts[0]
				if w.factory.Addresses == Routed {
					lb.ns.Local(vips)
					w.must(w.net.Err())
				}
				l, err := lb.ns.Listen("tcp", vip(1, 80).String())
				w.must(err)
				defer l.Close()
				both := []service{web(m(1)), neighbour(m(2))}
				refused := p.applyProgram(program(both...)).Outcome.Refused
				w.only(vip(1, 81), 2)
				switch {
				case len(refused) == 0:
				case len(refused) == 1 && both[0].concerns(refused[0]) && refused[0].Message != "":
					l.Close()
					p.apply(both...)
				default:
					w.Errorf("unexpected rejections: %v", refused)
				}
				w.only(vip(1, 80), 1)
			},
		},
	}
}

// neighbor returns another tenant's service on the same address as web.
func neighbour(members ...lb.Member) service {
	s := web(members...)
	s.tenant, s.name, s.at = "neighbor", "web", vip(1, 81)
	return s
}

// testInvalidConfig applies invalid configurations for one tenant and checks that another tenant is
// unaffected. Like the proxy, it omits frontends that Check rejects.
func impossible(w *world, p *proxy) {
	bad := map[string]func(*lb.Snapshot){
		"no such protocol": func(s *lb.Snapshot) { s.Frontends[0].ID.Protocol = "QUIC" },
		"no pool":          func(s *lb.Snapshot) { clear(s.Pools) },
		"no group":         func(s *lb.Snapshot) { clear(s.Groups) },
		"no target port": func(s *lb.Snapshot) {
			for _, p := range s.Pools {
				p.Port = 0
			}
		},
		"targets of the other IP family":  func(s *lb.Snapshot) { s.Groups["web"].Members = []lb.Member{m6(1)} },
		"target without an address":       func(s *lb.Snapshot) { s.Groups["web"].Members[0].Address = netip.Addr{} },
		"target with a broadcast address": func(s *lb.Snapshot) { s.Groups["web"].Members[0].Address = netip.MustParseAddr("255.255.255.255") },
		"huge weight":                     func(s *lb.Snapshot) { s.Groups["web"].Members[0].Weight = 1 << 40 },
	}
	p.apply(web(m(1)), neighbour(m(2)))
	c := w.dial(vip(1, 81))
	for _, name := range slices.Sorted(maps.Keys(bad)) {
		spoil := bad[name]
		next := program(web(m(1)), neighbour(m(2)))
		spoil(next.Tenants[shop])
		next = without(next, p.check(next))
		out := p.applyProgram(next).Outcome
		for _, problem := range out.Refused {
			if problem.Object.Namespace != string(shop) {
				w.Errorf("%s: another tenant's frontend was rejected: %v", name, problem)
			}
		}
		w.Log("with ", name)
		w.only(vip(1, 81), 2)
		w.works("other tenant's connection", c)
		for _, n := range []int{1, 2} { // Valid configurations must work again afterward.
			p.apply(web(m(n)), neighbour(m(2)))
			w.only(vip(1, 80), n)
		}
	}
}

// removeRejected removes the rejected frontends from p and returns p.
func without(p *lb.Program, problems []lb.Problem) *lb.Program {
	for _, s := range p.Tenants {
		s.Frontends = slices.DeleteFunc(s.Frontends, func(f *lb.Frontend) bool {
			return slices.ContainsFunc(problems, func(p lb.Problem) bool {
				o := p.Object
				return p.Effect == lb.Refused && o.Namespace == string(f.ID.Tenant) && o.Name == f.ID.LoadBalancer &&
					(o.Port == 0 || o.Port == f.ID.Port && (o.Protocol == "" || o.Protocol == f.ID.Protocol))
			})
		})
	}
	arrange(p)
	return p
}
