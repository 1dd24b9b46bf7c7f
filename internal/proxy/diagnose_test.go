package proxy

import (
	"fmt"
	"net/netip"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
)

func (d *fakeDataplane) PathFaults() (map[dataplane.PoolRef]dataplane.PathFault, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := map[dataplane.PoolRef]dataplane.PathFault{}
	for tenant, s := range d.config.Tenants {
		for id := range s.Pools {
			out[dataplane.PoolRef{Tenant: tenant, Pool: id}] = d.fault
		}
	}
	return out, nil
}

func (*fakeDataplane) ProbePath(_, _ netip.Addr, _ netip.AddrPort) error { return nil }

func TestTrafficFailureIsReportedOnlyWhileItPersists(t *testing.T) {
	for reason, c := range map[string]struct {
		verdict   lb.HealthStatus
		reject    bool
		fault     dataplane.PathFault
		tolerated time.Duration
	}{
		clusterv1.ReasonNoHealthyTargets:     {verdict: lb.Unhealthy, tolerated: failureGrace},
		clusterv1.ReasonTargetsUnreachable:   {verdict: lb.Healthy, reject: true, tolerated: failureGrace},
		clusterv1.ReasonForwardingBlocked:    {verdict: lb.Healthy, fault: dataplane.ForwardDropped, tolerated: diagnoseInterval},
		clusterv1.ReasonForwardingDisabled:   {verdict: lb.Healthy, fault: dataplane.ForwardingDisabled, tolerated: diagnoseInterval},
		clusterv1.ReasonSourcePortsExhausted: {verdict: lb.Healthy, fault: dataplane.SourcePortsExhausted, tolerated: diagnoseInterval},
		clusterv1.ReasonNoReturnPath:         {verdict: lb.Healthy, fault: dataplane.NoReplies, tolerated: diagnoseInterval},
	} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var refuse atomic.Bool
				w := unstarted(t)
				w.probe = func(lb.Probe) error {
					if refuse.Load() {
						return syscall.ECONNREFUSED
					}
					return nil
				}
				w.start("")
				defer w.stop()
				l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
				l.Spec.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: 10256}
				w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", v1alpha1.Target{Name: "node-1", UID: "1", Addresses: []string{"10.0.0.1"}}))
				advance(time.Second)
				set := func(v lb.HealthStatus, refused bool, fault dataplane.PathFault) {
					w.checker.setAll(v)
					refuse.Store(refused)
					w.dp.mu.Lock()
					defer w.dp.mu.Unlock()
					w.dp.fault = fault
				}
				expect := func(after time.Duration, want string) {
					t.Helper()
					advance(after)
					got := ""
					if r := w.report("shop"); r != nil && len(r.Degraded) > 0 {
						got = r.Degraded[0].Problem.Reason
					}
					if got != want {
						t.Fatalf("reported %q, want %q", got, want)
					}
				}
				for range 2 { // Run twice, to check that a problem that clears and recurs is again reported only after a delay.
					set(c.verdict, c.reject, c.fault)
					expect(c.tolerated, "")
					expect(2*diagnoseInterval, reason)
					version := w.report("shop").ResourceVersion
					if expect(time.Minute, reason); w.report("shop").ResourceVersion != version {
						t.Error("the report was rewritten although nothing changed")
					}
					set(lb.Healthy, false, "")
					expect(diagnoseInterval, "")
				}
			})
		})
	}
}

func TestDiagnoserCoversAllPoolsWithinItsBudget(t *testing.T) {
	const pools = 10 * connectsPerRound
	s := &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{"nodes": {Targets: []lb.Target{{Address: netip.MustParseAddr("10.0.0.1")}}}}}
	for i := range pools {
		id := lb.PoolID(fmt.Sprint(i))
		s.Pools[id] = &lb.Pool{Group: "nodes", Port: uint16(30000 + i), Check: lb.Check{Kind: lb.CheckHTTP, Port: 10256}}
		s.Frontends = append(s.Frontends, &lb.Frontend{ID: lb.FrontendID{LoadBalancer: string(id), Protocol: lb.TCP}, Pool: id})
	}
	var connects atomic.Int32
	d := diagnoser{pools: map[dataplane.PoolRef]*poolDiagnosis{}}
	d.o.Probe = func(lb.Probe) error { connects.Add(1); return syscall.ECONNREFUSED }
	reported := 0
	for round := range 25 {
		reported = len(d.run(&lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"shop": s}}, time.Now().Add(time.Duration(round)*diagnoseInterval)))
		if n := connects.Swap(0); n > 2*connectsPerRound {
			t.Fatalf("%d connections in round %d", n, round)
		}
	}
	if reported != pools {
		t.Errorf("%d of %d LoadBalancers are reported", reported, pools)
	}
}

func TestSlowedChecksAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := unstarted(t)
		w.probe = func(lb.Probe) error { return syscall.EMFILE } // This is not the target's fault.
		w.start("")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		l.Spec.HealthCheck = checkedBy(10256, clusterv1.HealthCheckHTTP)
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node1()))
		advance(time.Second)
		w.checker.mu.Lock()
		w.checker.slowed = map[lb.TenantID]map[lb.Check]bool{"shop": {w.checker.probes[0].Check: true}}
		w.checker.mu.Unlock()
		advance(time.Minute)
		if r := w.report("shop"); r == nil || len(r.Degraded) != 1 || r.Degraded[0].Problem.Reason != clusterv1.ReasonHealthChecksSlowed {
			t.Errorf("got report %+v, want reason HealthChecksSlowed", r)
		}
	})
}

// faultyDataplane reports fixed faults for the pool of twoNodeConfig.
type faultyDataplane struct {
	dataplane.Dataplane
	dataplane.PathMonitor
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

func TestDiagnoserTestsOnlyCurrentPools(t *testing.T) {
	web := twoNodeConfig(lb.ForwardNAT).Tenants["shop"]
	withoutPorts := *web
	withoutPorts.Frontends = nil
	d := diagnoser{pools: map[dataplane.PoolRef]*poolDiagnosis{}}
	var connects atomic.Int32
	d.o.Probe = func(lb.Probe) error {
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
			d.run(&lb.Config{Tenants: step.tenants}, time.Now())
		}
		if got := connects.Swap(0); got != step.want {
			t.Errorf("%s: got %d test connections, want %d", step.name, got, step.want)
		}
	}
}

func TestPartialLossNamesTheTarget(t *testing.T) {
	dp := &faultyDataplane{targets: []dataplane.TargetFault{{Address: netip.MustParseAddr("10.0.0.2"), Cause: "is silent"}}}
	d := diagnoser{pools: map[dataplane.PoolRef]*poolDiagnosis{}}
	d.o = Options{Name: "edge-1", Dataplane: dp, Probe: func(lb.Probe) error { return nil }}
	config := twoNodeConfig(lb.ForwardNAT)

	if got := d.run(config, time.Now()); len(got) > 0 {
		t.Errorf("got %v after one report, want nothing", got)
	}
	const want = "proxy edge-1 cannot serve clients through 1 of 2 targets: node-2 (10.0.0.2) is silent"
	got := d.run(config, time.Now())[lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "web"}]
	if got.Reason != clusterv1.ReasonNoReturnPath || got.Message != want {
		t.Errorf("got %+v, want reason NoReturnPath and the message %q", got, want)
	}

	dp.targets = nil
	if got := d.run(config, time.Now()); len(got) > 0 {
		t.Errorf("got %v after the target recovered, want nothing", got)
	}
}

func TestDirectForwardingIgnoresFaultsOfNAT(t *testing.T) {
	for _, fault := range []dataplane.PathFault{dataplane.ForwardDropped, dataplane.SourcePortsExhausted} {
		d := diagnoser{pools: map[dataplane.PoolRef]*poolDiagnosis{}}
		d.o = Options{Dataplane: &faultyDataplane{path: fault}, Probe: func(lb.Probe) error { return syscall.ECONNREFUSED }}
		config := twoNodeConfig(lb.ForwardDirect)
		for round := range 10 {
			if got := d.run(config, time.Now().Add(time.Duration(round)*diagnoseInterval)); len(got) > 0 {
				t.Fatalf("%s: got %v, want nothing", fault, got)
			}
		}
	}
}

func TestClosedNodePortOfNewServiceDoesNotMoveItsAddress(t *testing.T) {
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"shop": {
		Frontends: []*lb.Frontend{{ID: lb.FrontendID{Protocol: lb.TCP}, Pool: "web"}},
		Pools:     map[lb.PoolID]*lb.Pool{"web": {Group: "nodes", Port: 30080, Check: lb.Check{Kind: lb.CheckHTTP, Port: 10256}}},
		Groups:    map[lb.GroupID]*lb.Group{"nodes": {Targets: []lb.Target{{Address: netip.MustParseAddr("10.0.0.1")}}}},
	}}}
	d := diagnoser{
		o:     Options{Probe: func(lb.Probe) error { return syscall.ECONNREFUSED }},
		pools: map[dataplane.PoolRef]*poolDiagnosis{},
	}

	for round, want := range []int{0, 1} {
		d.run(config, time.Now())
		if got := d.unreachablePools(); len(got) != want {
			t.Errorf("round %d: got the unreachable pools %v, want %d", round, got, want)
		}
	}
}
