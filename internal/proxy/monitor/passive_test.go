package monitor

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
)

// grow adds to running totals, and changes their example.
func grow(o dataplane.Outcomes, c counts) dataplane.Outcomes {
	o.Completed += c.completed
	o.Failed += c.failed
	o.Client = netip.AddrFrom4([4]byte{203, 0, 113, byte(o.Failed)})
	o.Target = netip.AddrPortFrom(shopNode, nodePort)
	return o
}

func TestEvaluateWarnsOfSustainedFailures(t *testing.T) {
	seconds := func(n int, completed, failed uint64) []counts { return slices.Repeat([]counts{{completed, failed}}, n) }
	healthy, broken := seconds(20, 5, 0), seconds(20, 0, 5)
	for name, c := range map[string]struct {
		samples []counts
		// changes counts how often the warning starts, ends or gets another message.
		changes int
	}{
		"idle":                    {seconds(60, 0, 0), 0},
		"30% of 5 per second":     {slices.Concat(healthy, slices.Repeat([]counts{{4, 1}, {3, 2}}, 8)), 1},
		"background failures":     {seconds(600, 9, 1), 0},
		"rare clients":            {slices.Repeat(slices.Concat(seconds(1, 0, 1), seconds(9, 0, 0)), 9), 0},
		"slow counters":           {slices.Repeat(slices.Concat(seconds(1, 35, 15), seconds(9, 0, 0)), 9), 1},
		"rollouts":                {slices.Repeat(slices.Concat(healthy, seconds(8, 0, 5)), 20), 0},
		"burst amid few failures": {slices.Concat(seconds(20, 99, 1), seconds(1, 99, 9999), seconds(20, 99, 1)), 0},
		"near the threshold":      {slices.Repeat(slices.Concat(seconds(20, 8, 2), seconds(20, 9, 1)), 5), 1},
		"repair":                  {slices.Concat(broken, healthy), 2},
		"clients leave":           {slices.Concat(broken, seconds(20, 0, 0)), 2},
	} {
		var h history
		changes := 0
		for _, sample := range c.samples {
			next := evaluate(h, grow(h.totals, sample))
			if next.warning("") != h.warning("") {
				changes++
			}
			h = next
		}
		if changes != c.changes {
			t.Errorf("%s: the warning changed %d times, want %d", name, changes, c.changes)
		}
	}
}

func TestEvaluateAllowsCountersToRestart(t *testing.T) {
	h := evaluate(history{totals: dataplane.Outcomes{Completed: 1, Failed: 100}}, dataplane.Outcomes{Completed: 5})
	if h.recent != (counts{completed: 5}) {
		t.Errorf("got %+v, want 5 completed connections", h.recent)
	}
}

func TestFailingDialsWarnOnlyTheirRoute(t *testing.T) {
	run(t, func(e *env) {
		e.change(func() { e.blogDials = counts{failed: 5} })
		problems := e.diagnoseFor(20 * time.Second)
		got := problems[blogRoute]
		if len(problems) != 1 || got.Reason != clusterv1.ReasonConnectionsFailing || !strings.Contains(got.Message, "10.0.0.1:30080") {
			e.t.Errorf("got %+v, want only ConnectionsFailing with a target", problems)
		}
		e.expect(ingressAddress, verdict.Impairment{}, "")
	})
}

func TestFailingClientsNeedAPathTest(t *testing.T) {
	onlyPeer, both := PathResult{Peer: PathAttempts}, PathResult{Own: PathAttempts, Peer: PathAttempts}
	restrict := func(s *lb.Snapshot) { s.Frontends[0].Sources = []netip.Prefix{netip.MustParsePrefix("203.0.113.0/24")} }
	preserve := func(s *lb.Snapshot) { s.Pools["web"].PreserveSourceIP = true }
	neighbor := func(s *lb.Snapshot) {
		preserve(s)
		s.Groups["nodes"].Targets[0].Address = netip.MustParseAddr("192.0.2.50")
	}
	direct := func(s *lb.Snapshot) { s.Frontends[0].Forwarding = lb.ForwardDirect }
	const warning = clusterv1.ReasonConnectionsFailing

	for name, c := range map[string]struct {
		edit                func(*lb.Snapshot)
		completed, rejected uint64
		path                PathResult
		faults              int
		reason              string
	}{
		"only this proxy fails":        {path: onlyPeer, faults: 1, reason: warning},
		"forged failures":              {path: both, reason: warning},
		"both proxies fail":            {reason: clusterv1.ReasonConnectionsBlocked},
		"only clients are admitted":    {completed: 1, reason: warning},
		"direct port fails on both":    {edit: direct, reason: warning},
		"some targets fail":            {path: PathResult{Peer: 2}, reason: warning},
		"flood beside healthy clients": {path: onlyPeer, completed: 1, reason: warning},
		"flood beyond the limit":       {path: onlyPeer, rejected: 1, reason: clusterv1.ReasonConnectionLimitReached},
		"forged completions":           {edit: direct, path: onlyPeer, completed: 3, faults: 1, reason: warning},
		"direct flood":                 {edit: direct, path: both, completed: 3, reason: warning},
		"direct flood at the limit":    {edit: direct, path: onlyPeer, rejected: 1, reason: clusterv1.ReasonConnectionLimitReached},
		"source ranges":                {edit: restrict, path: onlyPeer, reason: warning},
		"no return path":               {edit: preserve, reason: clusterv1.ReasonNoReturnPath},
		"forged missing return path":   {edit: preserve, path: both, reason: warning},
		"target beside the peer":       {edit: neighbor, reason: warning},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(e *env) {
				if c.edit != nil {
					c.edit(e.tenants["shop"])
				}
				e.change(func() {
					e.clients = counts{completed: c.completed, failed: 100}
					e.rejected = c.rejected
					e.path = c.path
				})

				got := e.diagnoseFor(30 * time.Second)[shopService]
				if faults := e.findings[serviceAddress].Faults; faults != c.faults || got.Reason != c.reason {
					e.t.Errorf("got %d faults and %+v, want %d and reason %s", faults, got, c.faults, c.reason)
				}
			})
		})
	}
}

func TestOverloadedDirectPortHasNoFault(t *testing.T) {
	run(t, func(e *env) {
		e.tenants["shop"].Frontends[0].Forwarding = lb.ForwardDirect
		e.change(func() { e.clients = counts{completed: 1, failed: 100} })
		for _, answered := range slices.Repeat([]int{0, 0, 1}, 10) {
			e.change(func() { e.path = PathResult{Own: answered, Peer: PathAttempts} })
			e.advance(4 * time.Second)
			e.expect(serviceAddress, verdict.Impairment{}, "")
		}
	})
}

func TestRestrictedPortSharesTheFaultOfStandIns(t *testing.T) {
	for name, c := range map[string]struct {
		owners           []lb.TenantID
		forwarding       lb.Forwarding
		completed        uint64
		answered, faults int
	}{
		"same tenant":           {owners: []lb.TenantID{"shop"}, faults: 1},
		"two other tenants":     {owners: []lb.TenantID{"blog", "wiki"}, faults: 1},
		"one other tenant":      {owners: []lb.TenantID{"blog", "blog"}},
		"other forwarding mode": {owners: []lb.TenantID{"shop"}, forwarding: lb.ForwardDirect},
		"forged failures":       {owners: []lb.TenantID{"shop"}, answered: PathAttempts},
		"working clients":       {owners: []lb.TenantID{"shop"}, completed: 1},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(e *env) {
				for _, id := range []lb.TenantID{"shop", "blog", "wiki"} {
					e.tenants[id] = tenantWithRoutes(shopNode)
				}
				restricted := frontend("web", serviceAddress)
				restricted.Sources = []netip.Prefix{netip.MustParsePrefix("203.0.113.0/24")}
				e.tenants["shop"].Frontends = []*lb.Frontend{restricted}
				for i, id := range c.owners {
					f := frontend("open", netip.AddrFrom4([4]byte{192, 0, 2, byte(10 + i)}))
					f.Forwarding = c.forwarding
					e.tenants[id].Frontends = append(e.tenants[id].Frontends, f)
				}
				e.setHealth(lb.Healthy, lb.Healthy)
				e.change(func() {
					e.clients = counts{completed: c.completed, failed: 5}
					e.path = PathResult{Own: c.answered, Peer: PathAttempts}
				})

				want := verdict.Impairment{Faults: c.faults, Margin: uint8(c.faults)}
				e.advance(15 * time.Second)
				e.expect(serviceAddress, want, "")
				e.change(func() { e.clients = counts{} })
				e.advance(2 * pathMemory)
				e.expect(serviceAddress, want, "")

				e.change(func() { e.path.Own = PathAttempts })
				e.advance(10 * time.Second)
				e.expect(serviceAddress, verdict.Impairment{}, "")
				if e.hasPathTests() {
					e.t.Error("the tests continue after the repair")
				}
			})
		})
	}
}

func TestPathFaultLastsUntilTheTestPasses(t *testing.T) {
	for a, want := range map[netip.Addr]verdict.Impairment{
		serviceAddress: {Faults: 1, Margin: 1},
		ingressAddress: {Faults: sharedMargin, Margin: sharedMargin},
	} {
		run(t, func(e *env) {
			e.change(func() {
				e.clientsOf = a
				e.clients = counts{failed: 5}
				e.path = PathResult{Peer: PathAttempts}
			})
			e.advance(7 * time.Second)
			e.expect(a, want, "work through a peer")

			e.change(func() { e.clients = counts{} })
			e.advance(3 * pathMemory)
			e.expect(a, want, "work through a peer")

			e.change(func() { e.path.Own = PathAttempts })
			e.advance(2 * time.Second)
			e.expect(a, verdict.Impairment{}, "")
			e.advance(10 * time.Second)
			if e.hasPathTests() {
				e.t.Error("the tests continue after the repair")
			}
		})
	}
}

func TestFailingPortOfOneTenantDoesNotMoveSharedAddress(t *testing.T) {
	run(t, func(e *env) {
		shop := tenantWithRoutes(shopNode)
		shop.Routes = nil
		shop.Frontends = []*lb.Frontend{frontend("web", ingressAddress)}
		https := frontend("ingress", ingressAddress)
		https.ID.Port = 443
		e.tenants["shop"] = shop
		e.tenants["hub"] = &lb.Snapshot{HTTPFrontends: []*lb.Frontend{https}}
		e.setHealth(lb.Healthy, lb.Healthy)
		e.change(func() {
			e.clientsOf = ingressAddress
			e.clients = counts{failed: 5}
			e.path = PathResult{Peer: PathAttempts}
		})

		e.advance(time.Minute)
		e.expect(ingressAddress, verdict.Impairment{Faults: 1, Margin: sharedMargin}, "")
	})
}

func TestFirewallDropsCountOnlyIfThePathTestFails(t *testing.T) {
	for answered, want := range map[int]string{0: clusterv1.ReasonForwardingBlocked, 1: "", PathAttempts: ""} {
		run(t, func(e *env) {
			e.change(func() {
				e.faults = map[dataplane.PoolRef]dataplane.PathFault{shopPool: dataplane.ForwardDropped}
				e.path = PathResult{Own: answered, Peer: PathAttempts}
			})

			got := e.diagnoseFor(30 * time.Second)[shopService].Reason
			if faults := e.findings[serviceAddress].Faults; got != want || (faults > 0) != (want != "") {
				e.t.Errorf("%d answers: got %d faults and the reason %q, want %q", answered, faults, got, want)
			}
		})
	}
}

func TestWarningDoesNotPassToTheNextUserOfAPort(t *testing.T) {
	run(t, func(e *env) {
		e.change(func() {
			e.clients = counts{failed: 5}
			e.path = PathResult{Own: PathAttempts, Peer: PathAttempts}
		})
		previous := e.diagnoseFor(20 * time.Second)[shopService]

		e.tenants["next"] = e.tenants["shop"]
		delete(e.tenants, "shop")
		e.setHealth(lb.Healthy, lb.Healthy)
		for _, problems := range []Problems{e.Diagnose(nil), e.diagnoseFor(20 * time.Second)} {
			for object, p := range problems {
				if p.Message == previous.Message {
					e.t.Errorf("%v shows a client of another tenant: %s", object, p.Message)
				}
			}
		}
	})
}

func TestHTTPPortIsTestedWhenItsClientsDisappear(t *testing.T) {
	for result, want := range map[PathResult]verdict.Impairment{
		{Peer: PathAttempts}:                    {Faults: sharedMargin, Margin: sharedMargin},
		{Own: PathAttempts, Peer: PathAttempts}: {},
		{}:                                      {},
	} {
		run(t, func(e *env) {
			e.change(func() {
				e.clientsOf = ingressAddress
				e.clients = counts{completed: 5}
			})
			e.advance(10 * time.Second)
			e.change(func() {
				e.clients = counts{}
				e.path = result
			})

			e.advance(time.Minute)
			e.expect(ingressAddress, want, "")
			if want.Faults == 0 && len(e.probed) > 2 {
				e.t.Errorf("an idle port was tested %d times", len(e.probed))
			}
		})
	}
}
