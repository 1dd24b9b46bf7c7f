package monitor

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// refusingHTTP is an HTTP data plane that has refused a connection of the tenant "shop".
type refusingHTTP struct{}

func (refusingHTTP) Usage() map[lb.TenantID]dataplane.Usage {
	return map[lb.TenantID]dataplane.Usage{"shop": {Rejected: 1}}
}

func TestHTTPConnectionLimitIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}
		for _, id := range []lb.TenantID{"shop", "blog"} {
			config.Tenants[id] = &lb.Snapshot{HTTPFrontends: []*lb.Frontend{{ID: lb.FrontendID{Tenant: id, LoadBalancer: "ingress"}}}}
		}
		m := New(Options{HTTP: Evidence{Limits: refusingHTTP{}}})

		problems := round(m, config)
		shop := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "ingress"}
		if len(problems) != 1 || problems[shop].Reason != clusterv1.ReasonConnectionLimitReached {
			t.Errorf("got %+v, want only ConnectionLimitReached for %v", problems, shop)
		}
		time.Sleep(limitHold)
		if problems := round(m, config); len(problems) > 0 {
			t.Errorf("got %+v without further refusals", problems)
		}
	})
}

// faultyDataplane reports fixed faults for the pool of twoNodeConfig.
type faultyDataplane struct {
	path    dataplane.PathFault
	targets []dataplane.TargetFault
}

func (d *faultyDataplane) PathFaults() (map[dataplane.PoolRef]dataplane.PathFault, error) {
	return map[dataplane.PoolRef]dataplane.PathFault{{Tenant: "shop", Pool: "web"}: d.path}, nil
}

func (d *faultyDataplane) TargetFaults() (map[dataplane.PoolRef][]dataplane.TargetFault, error) {
	return map[dataplane.PoolRef][]dataplane.TargetFault{{Tenant: "shop", Pool: "web"}: d.targets}, nil
}

func twoNodeConfig(forwarding lb.Forwarding) *lb.Config {
	id := lb.FrontendID{Tenant: "shop", LoadBalancer: "web", Protocol: lb.TCP}
	nodes := []lb.Target{
		{Name: "node-1", Address: netip.MustParseAddr("10.0.0.1")},
		{Name: "node-2", Address: netip.MustParseAddr("10.0.0.2")},
	}
	return &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"shop": {
		Frontends: []*lb.Frontend{{ID: id, Pool: "web", Forwarding: forwarding}},
		Pools:     map[lb.PoolID]*lb.Pool{"web": {Group: "nodes", Port: 30080, Check: lb.Check{Kind: lb.CheckHTTP, Port: 10256}}},
		Groups:    map[lb.GroupID]*lb.Group{"nodes": {Targets: nodes}},
	}}}
}

func TestMonitorTestsOnlyCurrentPools(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := twoNodeConfig(lb.ForwardNAT).Tenants["shop"]
		withoutPorts := *web
		withoutPorts.Frontends = nil
		m := New(Options{})
		var connects atomic.Int32
		m.options.Probe = func(lb.Probe) error {
			connects.Add(1)
			return nil
		}

		for _, step := range []struct {
			name    string
			tenants map[lb.TenantID]*lb.Snapshot
			want    int32
		}{
			{"three tenants", map[lb.TenantID]*lb.Snapshot{"a": web, "b": web, "c": web}, 3},
			{"a tenant removes its port", map[lb.TenantID]*lb.Snapshot{"a": web, "b": web, "c": &withoutPorts}, 2},
			{"a tenant leaves", map[lb.TenantID]*lb.Snapshot{"a": web, "c": &withoutPorts}, 1},
			{"the port returns", map[lb.TenantID]*lb.Snapshot{"a": web, "c": web}, 2},
		} {
			for range connectRounds {
				round(m, &lb.Config{Tenants: step.tenants})
			}
			if got := connects.Swap(0); got != step.want {
				t.Errorf("%s: got %d test connections, want %d", step.name, got, step.want)
			}
		}
	})
}

func TestPartialLossNamesTheTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dp := &faultyDataplane{targets: []dataplane.TargetFault{{Address: netip.MustParseAddr("10.0.0.2"), Cause: "is silent"}}}
		m := New(Options{Name: "edge-1", Layer4: Evidence{Paths: dp, Targets: dp}, Probe: func(lb.Probe) error { return nil }})
		config := twoNodeConfig(lb.ForwardNAT)

		if got := round(m, config); len(got) > 0 {
			t.Errorf("got %v after one report, want nothing", got)
		}
		const want = "proxy edge-1 cannot serve clients through 1 of 2 targets: node-2 (10.0.0.2) is silent"
		got := round(m, config)[lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "web"}]
		if got.Reason != clusterv1.ReasonNoReturnPath || got.Message != want {
			t.Errorf("got %+v, want reason NoReturnPath and the message %q", got, want)
		}

		dp.targets = nil
		if got := round(m, config); len(got) > 0 {
			t.Errorf("got %v after the target recovered, want nothing", got)
		}
	})
}

func TestDirectForwardingIgnoresFaultsOfNAT(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, fault := range []dataplane.PathFault{dataplane.ForwardDropped, dataplane.SourcePortsExhausted} {
			m := New(Options{Layer4: Evidence{Paths: &faultyDataplane{path: fault}}, Probe: func(lb.Probe) error { return syscall.ECONNREFUSED }})
			config := twoNodeConfig(lb.ForwardDirect)
			for range 10 {
				if got := round(m, config); len(got) > 0 {
					t.Fatalf("%s: got %v, want nothing", fault, got)
				}
			}
		}
	})
}

func TestMonitorCoversAllPoolsWithinItsBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pools = 10 * connectsPerRound
		config := twoNodeConfig(lb.ForwardNAT)
		s := config.Tenants["shop"]
		for i := range pools - 1 {
			id := lb.PoolID(fmt.Sprint(i))
			s.Pools[id] = s.Pools["web"]
			s.Frontends = append(s.Frontends, &lb.Frontend{ID: lb.FrontendID{LoadBalancer: string(id), Protocol: lb.TCP}, Pool: id})
		}
		var connects atomic.Int32
		m := New(Options{Probe: func(lb.Probe) error {
			connects.Add(1)
			return syscall.ECONNREFUSED
		}})

		reported := 0
		for range 25 {
			reported = len(round(m, config))
			const queues, targets = 2, 2
			if n := connects.Swap(0); n > queues*targets*connectsPerRound {
				t.Fatalf("%d connections in one round", n)
			}
		}
		if reported != pools {
			t.Errorf("%d of %d LoadBalancers are reported", reported, pools)
		}
	})
}

func round(m *Monitor, config *lb.Config) Problems {
	time.Sleep(Interval)
	m.Update(config, nil)
	return m.Diagnose(nil)
}

func TestClosedNodePortOfNewServiceDoesNotMoveItsAddress(t *testing.T) {
	run(t, func(e *env) {
		e.change(func() { e.refusedPort = nodePort })
		for _, want := range []int{0, 1} {
			e.Diagnose(nil)
			e.advance(Interval)
			if got := e.findings[serviceAddress].Faults; got != want {
				e.t.Errorf("got %d faults, want %d", got, want)
			}
		}
	})
}

func TestUnreachableNodePortIsReportedForServicesAndRoutes(t *testing.T) {
	run(t, func(e *env) {
		e.change(func() { e.refusedPort = nodePort })
		problems := e.diagnoseFor(30 * time.Second)
		for _, object := range []lb.ObjectRef{shopService, blogRoute} {
			if got := problems[object]; got.Reason != clusterv1.ReasonTargetsUnreachable {
				e.t.Errorf("%v has %+v, want reason TargetsUnreachable", object, got)
			}
		}
		if got := e.findings[ingressAddress].Faults; got != sharedMargin {
			e.t.Errorf("the address of the Routes has %d faults, want %d", got, sharedMargin)
		}
	})
}

func TestOneFailingBackendIsNoOutageOfItsRoute(t *testing.T) {
	run(t, func(e *env) {
		blog := tenantWithRoutes(blogNode)
		blog.Pools["api"] = &lb.Pool{ID: "api", Group: "nodes", Port: nodePort + 1, Check: check}
		blog.Routes[0].Backends["api"] = lb.Backend{}
		e.tenants["blog"] = blog
		e.setHealth(lb.Healthy, lb.Healthy)
		e.change(func() { e.refusedPort = nodePort })

		if got := e.diagnoseFor(30 * time.Second)[blogRoute]; got.Reason == "" || clusterv1.IsTrafficFailure(got.Reason) {
			e.t.Errorf("got %+v, want a warning", got)
		}
	})
}

func TestBlockedPortIsReportedUntilItsTestPasses(t *testing.T) {
	run(t, func(e *env) {
		e.change(func() { e.clients = counts{failed: 1} })
		e.advance(2 * Interval)
		e.change(func() { e.clients = counts{} })
		if got := e.diagnoseFor(time.Minute)[shopService]; got.Reason != clusterv1.ReasonConnectionsBlocked {
			e.t.Errorf("got %+v, want reason ConnectionsBlocked", got)
		}

		e.change(func() { e.path = PathResult{Own: PathAttempts, Peer: PathAttempts} })
		if got := e.diagnoseFor(Interval); len(got) > 0 {
			e.t.Errorf("got %+v after the repair", got)
		}
	})
}

func TestUnreachableReadyPodIsAWarning(t *testing.T) {
	for target, want := range map[lb.Target]string{
		{IsPod: true, Ready: true}:                 clusterv1.ReasonBackendFailing,
		{IsPod: true, Ready: true, Draining: true}: "",
		{IsPod: true}:                              "",
		{Ready: true}:                              "",
	} {
		run(t, func(e *env) {
			expect := func(after time.Duration, reason string) {
				problems := e.diagnoseFor(after)
				for _, object := range []lb.ObjectRef{shopService, {Kind: lb.KindRoute, Namespace: "shop", Name: "site"}} {
					if got := problems[object]; got.Reason != reason {
						e.t.Errorf("with %+v, %v has %+v, want the reason %q", target, object, got, reason)
					}
				}
			}
			target.Address = blogNode
			group := e.tenants["shop"].Groups["nodes"]
			group.Targets = append(group.Targets, target)

			e.setHealth(lb.Healthy, lb.Unhealthy)
			expect(failureGrace/2, "")
			expect(failureGrace, want)
			e.setHealth(lb.Healthy, lb.Healthy)
			expect(Interval, "")
		})
	}
}

// ejectingHTTP is an HTTP data plane with ejected targets.
type ejectingHTTP map[dataplane.PoolRef][]netip.AddrPort

func (e ejectingHTTP) Ejections() map[dataplane.PoolRef][]netip.AddrPort { return e }

func TestEjectedPodIsAWarningUntilItRecoversOrDrains(t *testing.T) {
	run(t, func(e *env) {
		expect := func(when string, after time.Duration, wantWarning bool) {
			got := e.diagnoseFor(after)[lb.ObjectRef{Kind: lb.KindRoute, Namespace: "shop", Name: "site"}]
			if warns := got.Reason == clusterv1.ReasonBackendFailing && strings.Contains(got.Message, "web-1"); warns != wantWarning {
				e.t.Errorf("%s: got %+v, want a warning: %t", when, got, wantWarning)
			}
		}
		setPod := func(draining bool) {
			pod := lb.Target{Name: "web-1", Address: blogNode, IsPod: true, Ready: true, Draining: draining}
			shop := tenantWithRoutes(shopNode)
			shop.Groups["nodes"].Targets = append(shop.Groups["nodes"].Targets, pod)
			e.tenants["shop"] = shop
			e.setHealth(lb.Healthy, lb.Healthy)
		}
		pool, pod := dataplane.PoolRef{Tenant: "shop", Pool: "web"}, netip.AddrPortFrom(blogNode, nodePort)
		ejected := ejectingHTTP{pool: {pod}}
		e.options.HTTP.Ejections = ejected

		setPod(false)
		expect("after the ejection", Interval, true)

		clear(ejected)
		expect("while the Pod gets another try", ejectionHold-Interval, true)
		expect("after the Pod has recovered", Interval, false)

		ejected[pool] = []netip.AddrPort{pod}
		expect("after another ejection", Interval, true)
		setPod(true)
		expect("while the Pod drains", Interval, false)
	})
}

func TestClosedPortBesideOpenOneIsAWarning(t *testing.T) {
	for protocol, want := range map[lb.Protocol]string{lb.TCP: clusterv1.ReasonBackendFailing, lb.UDP: clusterv1.ReasonTargetsUnreachable} {
		run(t, func(e *env) {
			other := frontend("web", serviceAddress)
			other.ID.Protocol, other.ID.Port, other.Pool = protocol, 21, "other"
			shop := e.tenants["shop"]
			shop.Pools["other"] = &lb.Pool{ID: "other", Group: "nodes", Port: nodePort + 1, Check: check}
			e.tenants["shop"] = &lb.Snapshot{Frontends: append(shop.Frontends, other), Pools: shop.Pools, Groups: shop.Groups}
			e.setHealth(lb.Healthy, lb.Healthy)
			e.change(func() { e.refusedPort = nodePort })

			if got := e.diagnoseFor(30 * time.Second)[shopService]; got.Reason != want {
				e.t.Errorf("beside a %s port: got %+v, want reason %s", protocol, got, want)
			}
		})
	}
}

func TestFullConnectorIsReportedOnlyForTheServiceThatPays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := twoNodeConfig(lb.ForwardNAT)
		shop := config.Tenants["shop"]
		pool := shop.Pools["web"]
		target := &shop.Groups[pool.Group].Targets[0]
		target.Address, target.TunneledAddress = netip.MustParseAddr("240.1.0.2"), target.Address
		m := New(Options{Probe: func(lb.Probe) error { return nil }})

		m.SetConnectorLimits(map[netip.AddrPort]bool{netip.AddrPortFrom(target.Address, pool.Port+1): true})
		if problems := round(m, config); len(problems) > 0 {
			t.Errorf("got %+v for another port of the same Pod", problems)
		}

		m.SetConnectorLimits(map[netip.AddrPort]bool{netip.AddrPortFrom(target.Address, pool.Port): true})
		web := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "web"}
		if problems := round(m, config); problems[web].Reason != clusterv1.ReasonConnectionLimitReached {
			t.Errorf("got %+v, want ConnectionLimitReached", problems)
		}
	})
}

// selectiveDataplane has refused a connection to the LoadBalancer "noisy" of the tenant "shop".
type selectiveDataplane struct{}

func (selectiveDataplane) Usage() map[lb.TenantID]dataplane.Usage {
	return map[lb.TenantID]dataplane.Usage{"shop": {Rejected: 1, Selective: 1}}
}

func (selectiveDataplane) Shortages() map[lb.ObjectRef]bool {
	return map[lb.ObjectRef]bool{{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "noisy"}: true}
}

func TestShortageIsReportedOnlyForTheLoadBalancerThatPays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := twoNodeConfig(lb.ForwardNAT)
		shop := config.Tenants["shop"]
		noisy := *shop.Frontends[0]
		noisy.ID.LoadBalancer, noisy.ID.Port = "noisy", 81
		shop.Frontends = append(shop.Frontends, &noisy)
		layer4 := Evidence{Limits: selectiveDataplane{}, Shortages: selectiveDataplane{}}
		m := New(Options{Layer4: layer4, Probe: func(lb.Probe) error { return nil }})

		problems := round(m, config)
		want := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "noisy"}
		if len(problems) != 1 || problems[want].Reason != clusterv1.ReasonConnectionLimitReached {
			t.Errorf("got %+v, want only ConnectionLimitReached for %v", problems, want)
		}
	})
}

func TestAPIServerThatRefusesItsCheckIsAWarning(t *testing.T) {
	for name, test := range map[string]struct {
		isMachine bool
		want      string
	}{
		"listed server": {want: clusterv1.ReasonHealthCheckInconclusive},
		"Machine":       {isMachine: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			config := twoNodeConfig(lb.ForwardNAT)
			shop := config.Tenants["shop"]
			shop.Pools["web"].Check.Lenient = true
			for i := range shop.Groups["nodes"].Targets {
				shop.Groups["nodes"].Targets[i].IsMachine = test.isMachine
			}
			answer := errors.New("status 401")
			m := New(Options{
				Probe:        func(lb.Probe) error { return nil },
				Inconclusive: func(lb.Probe) error { return answer },
			})
			expect := func(when, want string) {
				got := round(m, config)[lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "web"}]
				if got.Reason != want {
					t.Errorf("%s, %s: got %+v, want the reason %q", name, when, got, want)
				}
			}

			expect("in the first round", "")
			expect("in the second round", test.want)
			answer = nil
			expect("after the server has answered", "")
		})
	}
}
