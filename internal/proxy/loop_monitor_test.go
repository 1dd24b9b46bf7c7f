package proxy

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/monitor"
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

func TestTrafficFailureIsReportedOnlyWhileItPersists(t *testing.T) {
	const failureGrace = 20 * time.Second
	for reason, c := range map[string]struct {
		verdict   lb.HealthStatus
		reject    bool
		fault     dataplane.PathFault
		tolerated time.Duration
	}{
		clusterv1.ReasonNoHealthyTargets:     {verdict: lb.Unhealthy, tolerated: failureGrace},
		clusterv1.ReasonTargetsUnreachable:   {verdict: lb.Healthy, reject: true, tolerated: failureGrace},
		clusterv1.ReasonForwardingBlocked:    {verdict: lb.Healthy, fault: dataplane.ForwardDropped, tolerated: monitor.Interval},
		clusterv1.ReasonForwardingDisabled:   {verdict: lb.Healthy, fault: dataplane.ForwardingDisabled, tolerated: monitor.Interval},
		clusterv1.ReasonSourcePortsExhausted: {verdict: lb.Healthy, fault: dataplane.SourcePortsExhausted, tolerated: monitor.Interval},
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
					expect(2*monitor.Interval, reason)
					version := w.report("shop").ResourceVersion
					if expect(time.Minute, reason); w.report("shop").ResourceVersion != version {
						t.Error("the report was rewritten although nothing changed")
					}
					set(lb.Healthy, false, "")
					expect(monitor.Interval, "")
				}
			})
		})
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

func TestFailureIsStillReportedAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := unstarted(t)
		w.probe = func(lb.Probe) error { return nil }
		w.start(dir)
		defer func() { w.stop() }()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		targets := proxytest.TargetGroup("shop", node1())
		w.list(l, a, proxytest.Class(), targets)
		advance(time.Second)
		w.checker.setAll(lb.Unhealthy)
		advance(time.Minute)
		w.stop()

		w.restartWithNewChecker(dir)
		w.list(l, a, proxytest.Class(), targets)
		for second := range 40 {
			advance(time.Second)
			r := w.report("shop")
			if r == nil || len(r.Degraded) != 1 || r.Degraded[0].Problem.Reason != clusterv1.ReasonNoHealthyTargets {
				t.Fatalf("second %d: got the report %+v, want reason NoHealthyTargets", second, r)
			}
			w.checker.setAll(lb.Unhealthy)
		}
	})
}
