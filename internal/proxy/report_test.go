package proxy

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func node(n int, state v1alpha1.TargetState) v1alpha1.Target {
	return v1alpha1.Target{Name: fmt.Sprint("n", n), UID: fmt.Sprint("u", n), Addresses: []string{fmt.Sprint("10.0.0.", n)}, State: state}
}

func targetKey(n int) lb.TargetKey {
	return lb.TargetKey{UID: fmt.Sprint("u", n), Address: netip.MustParseAddr(fmt.Sprint("10.0.0.", n))}
}

func states(r *v1alpha1.ProxyReport) (out []string) {
	if r == nil {
		return nil
	}
	for _, m := range r.Targets {
		out = append(out, fmt.Sprintf("%s %s %d", m.Target, m.State, m.OpenConnections))
	}
	for _, a := range r.Addresses {
		out = append(out, fmt.Sprintf("%s %s %d", a.Name, a.State, a.OpenConnections))
	}
	return out
}

func (w *fixture) expectReport(namespace string, want ...string) {
	w.t.Helper()
	if got := states(w.report(namespace)); !slices.Equal(got, want) {
		w.t.Errorf("report of %s: %q, want %q", namespace, got, want)
	}
}

func TestDisabledGroupTargetsAreReportedGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		tg := proxytest.TargetGroup("shop", node(1, ""), node(2, ""))
		w.list(l, a, proxytest.Class(), tg)
		w.checker.setAll(lb.Healthy)
		advance(time.Second)
		w.expectReport("shop")
		tg.Annotations = map[string]string{clusterv1.DisabledAnnotation: ""}
		w.set(tg)
		advance(100 * time.Millisecond)
		w.expectReport("shop", "n1 Gone 0", "n2 Gone 0")
	})
}

func TestDrainingTargetsAreReportedUntilRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		tg := proxytest.TargetGroup("shop", node(1, ""), node(2, ""))
		w.list(l, a, proxytest.Class(), tg)
		advance(time.Second)
		w.checker.setAll(lb.Healthy)
		advance(time.Second)
		w.expectReport("shop")

		w.dp.observe(dataplane.Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{"shop": {targetKey(2): 4}}})
		tg.Spec.Targets[1].State, tg.Generation = v1alpha1.TargetDraining, 2
		w.set(tg)
		advance(100 * time.Millisecond)
		w.expectReport("shop", "n2 Draining 4")
		if st := w.status(); st.ReportResourceVersion != w.report("shop").ResourceVersion || st.AppliedResourceVersions[proxystate.TargetGroups] != fmt.Sprint(w.version) {
			t.Errorf("status %+v does not cover the report", st)
		}

		// A change in the connection count is reported at most every five seconds. The end of a drain
		// is reported immediately.
		w.dp.observe(dataplane.Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{"shop": {targetKey(2): 3}}})
		advance(time.Second)
		w.expectReport("shop", "n2 Draining 4")
		advance(5 * time.Second)
		w.expectReport("shop", "n2 Draining 3")
		w.dp.observe(dataplane.Observation{})
		advance(100 * time.Millisecond)
		w.expectReport("shop", "n2 Gone 0")
		advance(time.Minute)
		w.expectReport("shop", "n2 Gone 0")

		// After the target is removed, the ProxyReport is emptied first and deleted later.
		version := w.status().ReportResourceVersion
		tg.Spec.Targets, tg.Generation = tg.Spec.Targets[:1], 3
		w.set(tg)
		advance(100 * time.Millisecond)
		w.expectReport("shop")
		if st := w.status(); !watch.Newer(st.ReportResourceVersion, version) {
			t.Errorf("reportResourceVersion = %s after clearing Gone, want newer than %s", st.ReportResourceVersion, version)
		}
		advance(15 * time.Second)
		if r := w.report("shop"); r != nil {
			t.Errorf("empty report still there: %+v", r)
		}
	})
}

func TestUnusedDrainingTargetIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.list(proxytest.Class(), proxytest.TargetGroup("shop", node(1, v1alpha1.TargetDraining)))
		advance(time.Second)
		w.expectReport("shop", "n1 Gone 0")
	})
}

func TestReleasingAddressIsGoneWhenItsLastConnectionEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		other := a.DeepCopy()
		other.Name, other.Spec.Address, other.Spec.ProxyPool, other.Spec.Phase = "192.0.2.9", "192.0.2.9", "core", v1alpha1.AddressReleasing
		w.list(l, a, proxytest.Class(), other)
		advance(time.Second)
		id := lb.FrontendID{Tenant: "shop", LoadBalancer: "web", Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 80}
		w.dp.observe(dataplane.Observation{Closing: map[lb.FrontendID]int64{id: 2}})
		w.delete(l)
		a.Spec.Phase, a.Generation = v1alpha1.AddressReleasing, 2
		w.set(a)
		advance(100 * time.Millisecond)
		w.expectReport("shop", "192.0.2.1 Draining 2")
		w.dp.observe(dataplane.Observation{})
		advance(100 * time.Millisecond)
		w.expectReport("shop", "192.0.2.1 Gone 0")
		if st := w.status(); st.AppliedResourceVersions[proxystate.Addresses] != fmt.Sprint(w.version) {
			t.Errorf("applied Address version = %s, want %d", st.AppliedResourceVersions[proxystate.Addresses], w.version)
		}
	})
}

func TestUncheckedAndUnhealthyTargetsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node(1, "")))
		advance(time.Second)
		w.expectReport("shop")
		advance(2 * time.Second)
		w.expectReport("shop", "n1 Unchecked 0")
		w.checker.setAll(lb.Unhealthy)
		advance(2 * time.Second)
		w.expectReport("shop", "n1 Unhealthy 0")
		w.checker.setAll(lb.Healthy)
		advance(2 * time.Second)
		if r := w.report("shop"); r != nil {
			t.Errorf("report = %+v for a healthy target, want none", r)
		}
	})
}

func TestWriteOrderIsCheckpointReportsStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(3 * time.Second)
		w.journal.take()
		w.hub.mu.Lock()
		w.hub.onReport = func() {
			g, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1")
			if err != nil {
				t.Errorf("reading checkpoint during the report write: %v", err)
			} else if len(g.Objects[watch.LoadBalancers]) != 0 {
				t.Error("the checkpoint still contains the LoadBalancer whose address is reported Gone")
			}
		}
		w.hub.mu.Unlock()
		a.Spec.Phase, a.Generation = v1alpha1.AddressReleasing, 2
		w.delete(l)
		w.set(a)
		advance(time.Second)
		got := w.journal.take()
		if want := []string{"apply", "report shop", "status " + w.status().AppliedResourceVersions[proxystate.LoadBalancers]}; !slices.Equal(got, want) {
			t.Errorf("order %q, want %q", got, want)
		}
	})
}

func TestForbiddenNamespaceDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.hub.mu.Lock()
		w.hub.forbid["bad"], w.hub.terminating["ending"] = true, true
		w.hub.mu.Unlock()
		bad, ending, good := proxytest.TargetGroup("bad", node(1, v1alpha1.TargetDraining)), proxytest.TargetGroup("ending", node(1, v1alpha1.TargetDraining)), proxytest.TargetGroup("good", node(1, v1alpha1.TargetDraining))
		w.list(proxytest.Class(), bad, ending, good)
		advance(time.Second)
		w.expectReport("good", "n1 Gone 0")
		if st := w.status(); !slices.Equal(st.UnconfirmedNamespaces, []string{"bad"}) || st.AppliedResourceVersions[proxystate.TargetGroups] == "" {
			t.Errorf("status = %+v, want namespace bad unconfirmed", st)
		}
		w.hub.mu.Lock()
		delete(w.hub.forbid, "bad")
		w.hub.mu.Unlock()
		advance(time.Minute)
		w.expectReport("bad", "n1 Gone 0")
		if st := w.status(); len(st.UnconfirmedNamespaces) != 0 {
			t.Errorf("unconfirmed namespaces = %v after recovery, want none", st.UnconfirmedNamespaces)
		}
	})
}

func TestNewInstanceDeletesOldReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := unstarted(t)
		for _, ns := range []string{"old", "both"} {
			w.hub.reports[watch.Key{Namespace: ns, Name: "edge-1"}] = &v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: ns, Name: "edge-1", ResourceVersion: "7"}, InstanceID: "older"}
		}
		w.hub.proxies["edge-1"] = &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: "edge-1", ResourceVersion: "6"}, Spec: v1alpha1.ProxySpec{Pool: "core"}, Status: v1alpha1.ProxyStatus{InstanceID: "older", Sequence: 41}}
		w.start("")
		defer w.stop()
		w.list(proxytest.Class(), proxytest.TargetGroup("both", node(1, v1alpha1.TargetDraining)))
		advance(time.Second)
		if r := w.report("old"); r != nil {
			t.Errorf("the previous instance's report was not deleted: %+v", r)
		}
		w.expectReport("both", "n1 Gone 0")
		if r := w.report("both"); r.InstanceID != w.proxy.InstanceID() {
			t.Errorf("report instance ID = %s, want %s", r.InstanceID, w.proxy.InstanceID())
		}
		w.hub.mu.Lock()
		defer w.hub.mu.Unlock()
		if px := w.hub.proxies["edge-1"]; px.Status.Sequence <= 41 || px.Spec.Pool != "edge" || px.Status.InstanceID != w.proxy.InstanceID() {
			t.Errorf("registered as %+v", px)
		}
	})
}

// If a target fails health checks on many ports, the ProxyReport merges those failures into one
// entry. A failure of the TargetGroup's own health check must stay a separate entry.
func TestMergedFailuresKeepTargetGroupCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		l.Spec.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Path: "/healthz"}
		l.Spec.Ports, a.Spec.Holders[0].Ports = nil, nil
		for i := range int32(300) {
			l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Port: 1000 + i, TargetPort: 1000 + i})
			a.Spec.Holders[0].Ports = append(a.Spec.Holders[0].Ports, fmt.Sprint("TCP/", 1000+i))
		}
		other, otherAt := proxytest.LoadBalancer("shop", "api", "192.0.2.2")
		tg := proxytest.TargetGroup("shop", node(1, ""))
		tg.Spec.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP, Port: 10250}
		checks := func(want ...string) {
			t.Helper()
			advance(report.UncheckedGracePeriod + 5*time.Second) // Wait until the targets are reported as unchecked.
			var got []string
			if r := w.report("shop"); r != nil {
				for _, m := range r.Targets {
					got = append(got, m.Check+": "+m.Message)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("reported checks = %q, want %q", got, want)
			}
		}
		w.list(proxytest.Class(), tg, l, a, other, otherAt)
		checks("HTTP:1000/healthz: and 299 more health checks have the same result", "TCP:10250: ")
		tg = tg.DeepCopy()
		tg.Generation, tg.Spec.HealthCheck.Port = 2, 10251
		w.set(tg)
		checks("HTTP:1000/healthz: and 299 more health checks have the same result", "TCP:10251: ")
		tg = tg.DeepCopy()
		tg.Generation, tg.Spec.HealthCheck = 3, nil
		w.set(tg)
		checks("HTTP:1000/healthz: and 300 more health checks have the same result")
	})
}

func TestNamespaceIsConfirmedWhenReportIsNoLongerNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.hub.forbid["shop"] = true
		tg := proxytest.TargetGroup("shop", node(1, v1alpha1.TargetDraining))
		w.list(proxytest.Class(), tg)
		advance(2 * time.Second)
		if held := w.status().UnconfirmedNamespaces; !slices.Equal(held, []string{"shop"}) {
			t.Fatalf("unconfirmed namespaces = %v, want [shop]", held)
		}
		w.delete(tg)
		advance(2 * time.Minute)
		if held := w.status().UnconfirmedNamespaces; len(held) > 0 {
			t.Errorf("unconfirmed namespaces = %v, want none", held)
		}
	})
}

// A target with an IPv4-mapped IPv6 address must keep draining while connections to the plain IPv4
// address are open.
func TestMappedAddressDrainsUntilConnectionsClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		tg := proxytest.TargetGroup("shop", node(1, v1alpha1.TargetDraining))
		tg.Spec.Targets[0].Addresses = []string{"2001:db8::1", "::ffff:10.0.0.1"}
		w.dp.observe(dataplane.Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{"shop": {targetKey(1): 4}}})
		w.list(l, a, proxytest.Class(), tg)
		advance(time.Second)
		w.expectReport("shop", "n1 Draining 4")
		if m := w.report("shop").Targets; len(m) != 1 || m[0].Address != "10.0.0.1" {
			t.Errorf("targets = %+v, want only 10.0.0.1", m)
		}
	})
}
