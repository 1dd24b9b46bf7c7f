package proxy

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"github.com/prometheus/client_golang/prometheus"
)

// healthOf formats a target's applied health status for each frontend in namespace shop.
func (w *fixture) healthOf(address string) string {
	w.dp.mu.Lock()
	defer w.dp.mu.Unlock()
	t := w.dp.config.Tenants["shop"]
	var out []string
	for _, f := range t.Frontends {
		p := t.Pools[f.Pool]
		out = append(out, fmt.Sprintf("%s %s", p.Check, w.dp.config.Health.Status(p.Check, netip.MustParseAddr(address))))
	}
	return strings.Join(out, ", ")
}

func (w *fixture) expectStatuses(want string) {
	w.t.Helper()
	if got := w.healthOf("10.0.0.1"); got != want {
		w.t.Errorf("10.0.0.1: %s; want %s", got, want)
	}
}

func checkedBy(port int32, kind clusterv1.HealthCheckType) *clusterv1.HealthCheck {
	return &clusterv1.HealthCheck{Type: kind, Port: port}
}

func (c *fakeChecker) setStatus(check string, v lb.HealthStatus) {
	c.mu.Lock()
	next := lb.Health{}
	for known, entries := range c.statuses {
		if known.String() != check {
			next[known] = entries
		}
	}
	for _, p := range c.probes {
		if p.Check.String() == check {
			next[p.Check] = lb.HealthStatuses{p.Address: v}
		}
	}
	c.statuses = next
	c.mu.Unlock()
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *fakeChecker) forget(check string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := lb.Health{}
	for known, entries := range c.statuses {
		if known.String() != check {
			next[known] = entries
		}
	}
	c.statuses = next
}

// Two Services switch from kube-proxy's health endpoint to per-port TCP checks and back.
func TestUnhealthyStatusSurvivesCheckChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer func() { w.stop() }()
		l, a := proxytest.LoadBalancer("shop", "api", "192.0.2.1")
		m, b := proxytest.LoadBalancer("shop", "web", "192.0.2.2")
		m.Spec.Ports[0].TargetPort = 9090
		g := proxytest.TargetGroup("shop", node1())
		g.Spec.HealthCheck = checkedBy(10256, clusterv1.HealthCheckHTTP)
		by := func(c *clusterv1.HealthCheck) {
			g = g.DeepCopy()
			g.Spec.HealthCheck = c
			g.Generation++
			w.set(g)
			advance(time.Millisecond)
		}
		w.list(l, a, m, b, proxytest.Class(), g)
		advance(time.Second)
		w.checker.setStatus("HTTP:10256/", lb.Unhealthy)
		advance(time.Second)
		w.expectStatuses("HTTP:10256/ Unhealthy, HTTP:10256/ Unhealthy")

		by(checkedBy(0, clusterv1.HealthCheckTCP))
		w.expectStatuses("TCP:8080 Unhealthy, TCP:9090 Unhealthy")
		advance(time.Hour) // The target stays unhealthy until the new check has a result.
		w.expectStatuses("TCP:8080 Unhealthy, TCP:9090 Unhealthy")
		w.checker.setStatus("TCP:9090", lb.Healthy)
		advance(time.Millisecond)
		w.expectStatuses("TCP:8080 Unhealthy, TCP:9090 Healthy")

		w.checker.forget("HTTP:10256/")
		by(checkedBy(10256, clusterv1.HealthCheckHTTP))
		w.expectStatuses("HTTP:10256/ Unchecked, HTTP:10256/ Unchecked") // One port was healthy, so the node is not presumed down.

		by(checkedBy(0, clusterv1.HealthCheckTCP))
		w.checker.setStatus("TCP:8080", lb.Unhealthy)
		w.checker.setStatus("TCP:9090", lb.Unhealthy)
		advance(time.Millisecond)
		by(checkedBy(10256, clusterv1.HealthCheckHTTP))
		w.expectStatuses("HTTP:10256/ Unhealthy, HTTP:10256/ Unhealthy")
		w.checker.setStatus("HTTP:10256/", lb.Healthy)
		advance(time.Millisecond)
		w.expectStatuses("HTTP:10256/ Healthy, HTTP:10256/ Healthy")
	})
}

func TestUnhealthyStatusSurvivesPortChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		defer func() { w.stop() }()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		g := proxytest.TargetGroup("shop", node1())
		w.list(l, a, proxytest.Class(), g)
		advance(time.Second)
		w.checker.setAll(lb.Unhealthy)
		advance(time.Second)
		to := func(port int32) {
			l = l.DeepCopy()
			l.Spec.Ports[0].TargetPort = port
			l.Generation++
			w.set(l)
			advance(time.Millisecond)
		}
		to(9090)
		w.expectStatuses("TCP:9090 Unhealthy")

		advance(time.Second)
		w.stop()
		w.hub.disconnect()
		w.restartWithNewChecker(dir)
		advance(time.Second)
		w.expectStatuses("TCP:9090 Unhealthy") // The target stays unhealthy across a restart.

		w.hub.reconnect()
		w.list(l, a, proxytest.Class(), g)
		advance(time.Second)
		w.checker.setAll(lb.Healthy)
		advance(time.Millisecond)
		to(9091)
		w.expectStatuses("TCP:9091 Unchecked")
	})
}

func TestPresumedHealthIsDroppedWithProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node1()))
		advance(time.Second)
		w.checker.setAll(lb.Unhealthy)
		advance(time.Second)
		to := func(port int32, targets ...v1alpha1.Target) {
			l = l.DeepCopy()
			l.Spec.Ports[0].TargetPort = port
			l.Generation++
			w.set(l)
			g := proxytest.TargetGroup("shop", targets...)
			g.Generation = l.Generation
			w.set(g)
			advance(time.Millisecond)
		}
		to(9090, node1())
		w.expectStatuses("TCP:9090 Unhealthy")
		to(9090)
		to(9090, node1())
		w.expectStatuses("TCP:9090 Unchecked")
	})
}

// A Machine has an address before its API server listens, so it gets no traffic until it passes a
// check.
func TestNewTargetWaitsForFirstCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer func() { w.stop() }()
		l, a := proxytest.LoadBalancer("shop", "api", "192.0.2.1")
		g := proxytest.TargetGroup("shop", node1())
		addTarget := func(address string) {
			g = g.DeepCopy()
			g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: "at-" + address, UID: "at-" + address, Addresses: []string{address}})
			g.Generation++
			w.set(g)
			advance(time.Millisecond)
		}
		w.list(l, a, proxytest.Class(), g)
		advance(time.Second)
		addTarget("10.0.0.2")
		if got := w.healthOf("10.0.0.2"); got != "TCP:8080 Unchecked" {
			t.Error(got)
		}
		w.checker.setAll(lb.Healthy)
		advance(time.Millisecond)
		addTarget("10.0.0.3")
		advance(time.Hour) // The new target stays unhealthy until its first check.
		if got := w.healthOf("10.0.0.3"); got != "TCP:8080 Unhealthy" {
			t.Error(got)
		}
		w.expectStatuses("TCP:8080 Healthy")
		w.checker.setAll(lb.Healthy)
		advance(time.Millisecond)
		if got := w.healthOf("10.0.0.3"); got != "TCP:8080 Healthy" {
			t.Error(got)
		}
	})
}

func TestNewTargetIsReportedOnlyIfItsFirstCheckIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "api", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node1()))
		advance(time.Second)
		w.checker.setAll(lb.Healthy)
		advance(time.Minute)

		g := proxytest.TargetGroup("shop", node1(), node(2, ""))
		g.Generation = 2
		w.set(g)
		advance(10 * time.Millisecond)
		if r := w.report("shop"); r != nil {
			t.Errorf("got a report before the first check could finish: %+v", r.Targets)
		}

		advance(100 * time.Millisecond)
		if w.report("shop") == nil {
			t.Error("the unchecked target is not reported")
		}
	})
}

// A draining or removed target is not checked, so it must pass a check again when it returns.
func TestReturningTargetWaitsForFirstCheck(t *testing.T) {
	target := v1alpha1.Target{Name: "second", UID: "second", Addresses: []string{"10.0.0.2"}}
	draining := target
	draining.State = v1alpha1.TargetDraining
	for name, away := range map[string][]v1alpha1.Target{"drained": {node1(), draining}, "removed": {node1()}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, "")
				defer w.stop()
				l, a := proxytest.LoadBalancer("shop", "api", "192.0.2.1")
				w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node1(), target))
				advance(time.Second)
				w.checker.setAll(lb.Healthy)
				advance(time.Second)
				for i, targets := range [][]v1alpha1.Target{away, {node1(), target}} {
					g := proxytest.TargetGroup("shop", targets...)
					g.Generation = int64(i + 2)
					w.set(g)
					advance(time.Second)
				}
				if got := w.healthOf("10.0.0.2"); got != "TCP:8080 Unhealthy" {
					t.Errorf("got %s, want Unhealthy until the first check", got)
				}
			})
		})
	}
}

func TestReadyTargetsReachTheChecker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node1(), v1alpha1.Target{Name: "new", UID: "new", Addresses: []string{"10.0.0.2"}}))
		advance(time.Second)
		l.Annotations = map[string]string{"fairlead.dev/ready-targets": "new,unknown"}
		w.set(l)
		advance(time.Millisecond)
		w.checker.setAll(lb.Healthy) // Later results must not repeat the hint.
		advance(time.Minute)
		w.checker.mu.Lock()
		defer w.checker.mu.Unlock()
		if got, want := strings.Join(w.checker.hints, "; "), "TCP:8080 [10.0.0.2] [10.0.0.1]"; got != want {
			t.Errorf("got hints %q, want %q", got, want)
		}
	})
}

func TestFallbackOfLocalServiceFollowsReadyTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		l.Spec.HealthCheck = checkedBy(32000, clusterv1.HealthCheckHTTP)
		g := proxytest.TargetGroup("shop", node1())
		g.Labels[v1alpha1.LabelTargets] = v1alpha1.TargetsNodes
		w.list(l, a, proxytest.Class(), g)
		advance(time.Second)

		for _, ready := range []string{"node-1", "", "node-1", "other"} {
			l = l.DeepCopy()
			l.Annotations = map[string]string{v1alpha1.AnnotationReadyTargets: ready}
			w.set(l)
			advance(time.Second)

			w.checker.mu.Lock()
			f := w.checker.fallbacks.For(w.checker.probes[0])
			w.checker.mu.Unlock()
			if (f != nil) != (ready == "node-1") || f != nil && (!f.Local || len(f.TCPPorts) != 1) {
				t.Errorf("ready targets %q: got fallback %+v", ready, f)
			}
		}
	})
}

func TestHealthTrackerUsesInheritedResultsUntilTheyExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		probe := lb.Probe{Check: lb.Check{Kind: lb.CheckHTTP, Port: 80}, Address: netip.MustParseAddr("10.0.0.1")}
		h := newHealthTracker(&fakeChecker{}, NewMetrics(prometheus.NewRegistry()))

		h.inherit([]lb.Probe{probe})
		if got := h.current().Status(probe.Check, probe.Address); got != lb.Unhealthy {
			t.Errorf("got %v after the restart, want %v", got, lb.Unhealthy)
		}

		time.Sleep(inheritedHealthTTL + time.Second)
		if got := h.current(); len(got) > 0 {
			t.Errorf("got %v after the results expired, want none", got)
		}
	})
}
