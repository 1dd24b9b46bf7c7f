package dataplanetest

import (
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/internal/lb"
)

func choiceFlows() []flow {
	return []flow{
		{
			name: "Weights", says: "New connections are distributed across targets by weight", members: 3,
			needs: func() []service { return []service{web(weighing(m(1), 1), weighing(m(2), 3), weighing(m(3), 0))} },
			run: func(w *world, p *proxy) {
				p.apply(web(m(1), m(2), m(3)))
				shares(w, vip(1, 80), map[string]float64{"m1": 1. / 3, "m2": 1. / 3, "m3": 1. / 3})
				p.apply(web(weighing(m(1), 1), weighing(m(2), 3), weighing(m(3), 0)))
				shares(w, vip(1, 80), map[string]float64{"m1": .25, "m2": .75})
				p.apply(web(weighing(m(1), 0), weighing(m(2), 0)))
				w.only(vip(1, 80), 1, 2)
			},
		},
		{
			name: "Zone", says: "Targets in the proxy's zone are preferred while one is available", members: 3,
			needs: func() []service { return []service{zoned("a", m(1), m(2), m(3))} },
			run: func(w *world, p *proxy) {
				p.apply(zoned("a", m(1), m(2), m(3)))
				w.only(vip(1, 80), 1, 2)
				p.apply(zoned("a", draining(m(1)), m(2), m(3)))
				w.only(vip(1, 80), 2)
				p.apply(zoned("a", draining(m(1)), draining(m(2)), m(3)))
				w.only(vip(1, 80), 3)
				p.apply(zoned("c", m(1), m(2), m(3)))
				w.only(vip(1, 80), 1, 2, 3)
			},
		},
		{
			name: "Affinity", says: "Client IP affinity survives changes to other targets", members: 4,
			needs: func() []service { return []service{sticky(m(1), m(2), m(3))} },
			run: func(w *world, p *proxy) {
				p.apply(sticky(m(1), m(2), m(3)))
				first := membersOf(w, vip(1, 80), 150)
				kept(w, "no change", first, membersOf(w, vip(1, 80), 150), "")
				for range 3 {
					p.apply(sticky(m(1), m(2)))
					kept(w, "m3 removed", first, membersOf(w, vip(1, 80), 150), "m3")
					p.apply(sticky(m(1), m(2), m(3)))
					kept(w, "m3 restored", first, membersOf(w, vip(1, 80), 150), "")
				}
				p.apply(sticky(m(1), m(2), draining(m(3))))
				kept(w, "m3 draining", first, membersOf(w, vip(1, 80), 150), "m3")
				p.apply(sticky(m(1), m(2), m(3), m(4)))
				for i, who := range membersOf(w, vip(1, 80), 150) {
					if who != first[i] && who != "m4" {
						w.Errorf("client %d moved from %s to %s when m4 was added", i, first[i], who)
					}
				}
			},
		},
		{
			name: "SecondProxy", says: "All proxies choose the same target for a given client or flow", members: 3,
			needs: func() []service { return []service{sticky(m(1), m(2), m(3))} },
			run: func(w *world, p *proxy) {
				other := w.start(w.host())
				other.recover(nil)
				for name, s := range map[string]service{"by client": sticky(m(1), m(2), m(3)), "by flow": web(m(1), m(2), m(3))} {
					p.apply(s)
					other.apply(s)
					w.via(w.hosts[0])
					first := membersOf(w, vip(1, 80), 100)
					w.via(w.hosts[1])
					kept(w, name, first, membersOf(w, vip(1, 80), 100), "")
				}
			},
		},
	}
}

func zoned(zone string, members ...lb.Member) service {
	for i := range members {
		members[i] = inZone(members[i], map[string]string{"m1": "a", "m2": "a", "m3": "b"}[members[i].UID])
	}
	s := web(members...)
	s.pool.Zone = zone
	return s
}

func sticky(members ...lb.Member) service {
	s := web(members...)
	s.pool.Hash = lb.HashClientIP
	return s
}

// expectShares opens 600 connections and checks each target's share, with a tolerance of one third.
func shares(w *world, to netip.AddrPort, want map[string]float64) {
	w.Helper()
	const n = 600
	got := w.spread(to, n)
	for who, share := range want {
		if is := float64(got[who]) / n; is < share*2/3 || is > share*4/3 {
			w.Errorf("%s got %.2f, want %.2f: %v", who, is, share, got)
		}
	}
	if len(got) != len(want) {
		w.Errorf("connections per target = %v, want shares %v", got, want)
	}
}

// targetsByClient connects from n fixed client addresses and ports, and returns the target that
// each one reached.
func membersOf(w *world, to netip.AddrPort, n int) []string {
	w.Helper()
	out := make([]string, n)
	_, err := tally(n, func(i int) (string, error) {
		c, err := w.connect(netip.AddrPortFrom(client(i).Addr(), uint16(20000+i)), to, patience)
		if err != nil {
			return "", fmt.Errorf("client %d: %w", i, err)
		}
		defer c.drop()
		out[i] = c.member
		return c.member, nil
	})
	w.must(err)
	return out
}

// expectAffinity checks that the clients of the removed target have moved and all other clients
// have not.
func kept(w *world, when string, was, is []string, gone string) {
	w.Helper()
	moved := 0
	for i := range was {
		if (was[i] == gone) == (is[i] == was[i]) {
			moved++
		}
	}
	if moved > 0 {
		w.Errorf("%s: %d of %d clients reached the wrong target", when, moved, len(was))
	}
}
