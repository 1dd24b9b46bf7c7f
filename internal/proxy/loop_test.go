package proxy

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestNoApplyBeforeInitialSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		for _, r := range []watch.Resource{watch.Addresses, watch.LoadBalancers, watch.Classes, watch.TargetGroups, watch.Routes} {
			var objects []watch.Object
			for _, o := range []watch.Object{l, a, proxytest.Class()} {
				if watch.ResourceOf(o) == r {
					objects = append(objects, o)
				}
			}
			w.proxy.inbox.Replace(r, objects, w.next())
			advance(2 * time.Second)
			if _, applies := w.dp.served(); applies != 0 {
				t.Fatalf("applied after %s, with others not yet listed", r)
			}
		}
		if w.proxy.Ready() || w.status().Phase != v1alpha1.ProxyStarting {
			t.Errorf("ready = %v, phase = %q before the initial sync; want false, Starting", w.proxy.Ready(), w.status().Phase)
		}
		w.proxy.inbox.Replace(watch.Tenants, nil, w.next())
		advance(time.Millisecond)
		w.expectListeners("192.0.2.1:80/TCP")
		if got := w.status(); got.Phase != v1alpha1.ProxyServing || got.Frontends != 1 || got.HubUID != "hub-uid" || got.AppliedResourceVersions[proxystate.Tenants] != "106" {
			t.Errorf("status %+v", got)
		}
	})
}

func TestNoApplyBeforeRegistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := unstarted(t)
		w.hub.disconnect()
		w.start("")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(3 * time.Second)
		w.expectListeners()
		w.hub.reconnect()
		advance(3 * time.Second)
		w.expectListeners("192.0.2.1:80/TCP")
	})
}

func TestChangesAreAppliedPromptlyAndBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.dp.latency = 10 * time.Millisecond
		w.list(proxytest.Class())
		advance(time.Second)
		_, before := w.dp.served()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.set(l)
		w.set(a)
		advance(25 * time.Millisecond)
		w.expectListeners("192.0.2.1:80/TCP")

		// Changes that arrive during an Apply are batched into the next one.
		for i := range 100 {
			l, a := proxytest.LoadBalancer("shop", fmt.Sprint("web", i), fmt.Sprint("192.0.2.", 100+i))
			w.set(l)
			w.set(a)
			if i == 0 {
				synctest.Wait()
			}
		}
		advance(25 * time.Millisecond)
		got, applies := w.dp.served()
		if len(got) != 101 {
			t.Errorf("%d sockets served, want 101", len(got))
		}
		if n := applies - before; n > 4 {
			t.Errorf("%d applies for 101 LoadBalancers, want at most 4", n)
		}
	})
}

func TestStatusOnlyChangesAreIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop"))
		advance(5 * time.Second)
		statuses := w.statuses()
		_, applies := w.dp.served()
		for range 50 {
			o := l.DeepCopy()
			o.Status.ActiveTargets = []string{"x"}
			w.set(o)
			advance(100 * time.Millisecond)
		}
		w.proxy.inbox.Bookmark(watch.Tenants, w.next())
		last := fmt.Sprint(w.version)
		advance(20 * time.Second)
		if _, now := w.dp.served(); now != applies || w.statuses() != statuses {
			t.Errorf("got %d applies and %d status writes, want none", now-applies, w.statuses()-statuses)
		}
		lease := w.hub.leases[watch.Key{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}]
		if got := lease.Annotations[v1alpha1.AnnotationAppliedResourceVersions]; !strings.Contains(got, last) {
			t.Errorf("Lease versions = %s, want them to include the bookmark %s", got, last)
		}
	})
}

func TestRelistRemovesMissingObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		l2, a2 := proxytest.LoadBalancer("shop", "api", "192.0.2.2")
		w.list(l, a, l2, a2, proxytest.Class())
		advance(time.Second)
		w.expectListeners("192.0.2.1:80/TCP", "192.0.2.2:80/TCP")
		w.proxy.inbox.Replace(watch.Addresses, []watch.Object{a2.DeepCopy()}, w.next())
		w.proxy.inbox.Replace(watch.LoadBalancers, []watch.Object{l2.DeepCopy()}, w.next())
		advance(time.Millisecond)
		w.expectListeners("192.0.2.2:80/TCP")
	})
}

func TestFailedApplyIsRetriedAndNotAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		// Without its Address, the LoadBalancer needs no Apply and is acknowledged.
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, proxytest.Class())
		advance(time.Second)
		applied := w.status().AppliedResourceVersions

		w.dp.fail(1)
		w.set(a)
		advance(5 * time.Second)
		st := w.status()
		if !maps.Equal(st.AppliedResourceVersions, applied) {
			t.Errorf("applied versions advanced to %+v although Apply failed", st.AppliedResourceVersions)
		}
		if c := st.Conditions[0]; c.Status != metav1.ConditionFalse || c.Reason != report.ReasonApplyFailed {
			t.Errorf("condition %+v", c)
		}
		w.dp.fail(0)
		advance(10 * time.Second) // twice the maximum backoff
		w.expectListeners("192.0.2.1:80/TCP")
		if st := w.status(); maps.Equal(st.AppliedResourceVersions, applied) || st.Conditions[0].Status != metav1.ConditionTrue {
			t.Errorf("unexpected status after recovery: %+v", st)
		}
	})
}

// The proxy converges even if 10% of the hub and data plane calls fail.
func TestUnreliableHubAndDataplane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, t.TempDir())
		defer w.stop()
		w.hub.fail(0.1)
		w.dp.fail(0.1)
		w.list(proxytest.Class())
		var want []string
		for i := range 50 {
			l, a := proxytest.LoadBalancer(fmt.Sprint("t", i%7), fmt.Sprint("web", i), fmt.Sprint("192.0.2.", 100+i))
			w.set(l)
			w.set(a)
			advance(30 * time.Millisecond)
			if i%3 == 0 {
				w.delete(l)
				a.Spec.Phase, a.Generation = v1alpha1.AddressReleasing, 2
				w.set(a)
			} else {
				want = append(want, fmt.Sprint("192.0.2.", 100+i, ":80/TCP"))
			}
		}
		advance(10 * time.Minute) // Random failures can repeat, and the backoff grows to a minute.
		w.expectListeners(want...)
		if st := w.status(); int(st.Frontends) != len(want) || st.AppliedResourceVersions[proxystate.LoadBalancers] == "" {
			t.Errorf("status %+v, want %d frontends", st, len(want))
		}
		gone := 0
		for i := range 7 {
			if r := w.report(fmt.Sprint("t", i)); r != nil {
				gone += len(r.Addresses)
			}
		}
		if gone != 17 {
			t.Errorf("%d addresses are reported gone, want 17", gone)
		}
	})
}

func TestFencedProxyServesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(time.Second)
		fence := func(f *v1alpha1.Fence) {
			w.hub.mu.Lock()
			px := w.hub.proxies["edge-1"].DeepCopy()
			px.Spec.Fenced = f
			w.hub.put(px)
			w.hub.mu.Unlock()
			advance(time.Second)
		}
		fence(&v1alpha1.Fence{By: "me", Reason: "burnt"})
		w.expectListeners()
		if st := w.status(); len(st.AppliedResourceVersions) != 0 || st.Frontends != 0 || st.Conditions[0].Reason != report.ReasonFenced {
			t.Errorf("status of a fenced proxy: %+v", st)
		}
		fence(nil)
		w.expectListeners("192.0.2.1:80/TCP")
		if st := w.status(); st.Frontends != 1 || st.Conditions[0].Reason != report.ReasonServing || st.AppliedResourceVersions[proxystate.LoadBalancers] == "" {
			t.Errorf("status after the fence was lifted: %+v", st)
		}
	})
}

func TestDrainingTargetsAreNotProbed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		l2, a2 := proxytest.LoadBalancer("shop", "api", "192.0.2.2")
		w.list(l, a, l2, a2, proxytest.Class(), proxytest.TargetGroup("shop",
			v1alpha1.Target{Name: "n1", UID: "u1", Addresses: []string{"10.0.0.1"}},
			v1alpha1.Target{Name: "n2", UID: "u2", Addresses: []string{"10.0.0.2"}, State: v1alpha1.TargetDraining}))
		advance(time.Second)
		w.checker.mu.Lock()
		defer w.checker.mu.Unlock()
		var got []netip.Addr
		for _, p := range w.checker.probes {
			got = append(got, p.Address)
		}
		if !slices.Equal(got, []netip.Addr{netip.MustParseAddr("10.0.0.1")}) {
			t.Errorf("probes %v, want one of 10.0.0.1, shared by two pools", w.checker.probes)
		}
	})
}

func TestRejectedPortIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		socket := lb.Socket{Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 80}
		w.dp.reject[socket] = "PortInUse"
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(100 * time.Millisecond)
		r := w.report("shop")
		if r == nil || len(r.Rejected) != 1 || r.Rejected[0].LoadBalancer != "web" || r.Rejected[0].Problem.Reason != "PortInUse" || r.InstanceID != w.proxy.InstanceID() {
			t.Fatalf("report %+v", r)
		}
		if st := w.status(); st.Frontends != 0 || st.ReportResourceVersion != r.ResourceVersion {
			t.Errorf("status %+v, report's version %s", st, r.ResourceVersion)
		}
		w.dp.mu.Lock()
		delete(w.dp.reject, socket)
		w.dp.mu.Unlock()
		advance(1500 * time.Millisecond)
		if r := w.report("shop"); r != nil {
			t.Errorf("report %+v after the port could be bound", r)
		}
		_, applies := w.dp.served()
		advance(30 * time.Second)
		if _, now := w.dp.served(); now != applies {
			t.Errorf("got %d applies while idle, want 0", now-applies)
		}
	})
}
