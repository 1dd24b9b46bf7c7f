package proxy

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

func startWithRejectedPort(t *testing.T) *fixture {
	w := newFixture(t, "")
	w.dp.reject[lb.Socket{Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 80}] = "PortInUse"
	l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	w.list(l, a, proxytest.Class())
	advance(2 * time.Second)
	if r := w.report("shop"); r == nil || len(r.Rejected) != 1 {
		t.Fatalf("report %+v", r)
	}
	return w
}

// modifyHub changes the hub as another client would.
func (w *fixture) modifyHub(do func(h *fakeHub)) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	do(w.hub)
}

func (w *fixture) expectRejected(when string) {
	w.t.Helper()
	r := w.report("shop")
	if r == nil || len(r.Rejected) != 1 || r.InstanceID != w.proxy.InstanceID() {
		w.t.Errorf("%s: report = %+v, want one rejected port", when, r)
		return
	}
	if st := w.status(); st.ReportResourceVersion != r.ResourceVersion {
		w.t.Errorf("%s: status.reportResourceVersion = %s, want %s", when, st.ReportResourceVersion, r.ResourceVersion)
	}
}

func TestDeletedReportIsRecreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWithRejectedPort(t)
		defer w.stop()
		w.modifyHub(func(h *fakeHub) { h.dropReport(watch.Key{Namespace: "shop", Name: "edge-1"}) })
		advance(100 * time.Millisecond)
		w.expectRejected("deleted")
	})
}

func TestModifiedReportIsReverted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWithRejectedPort(t)
		defer w.stop()
		change := func() {
			w.modifyHub(func(h *fakeHub) {
				r := h.reports[watch.Key{Namespace: "shop", Name: "edge-1"}].DeepCopy()
				r.Rejected = nil
				h.putReport(r)
			})
		}
		change()
		advance(100 * time.Millisecond)
		w.expectRejected("changed")

		// If another client keeps editing the object, the proxy reverts the edits at most once per
		// second.
		before := w.hub.version
		for range 100 {
			change()
			advance(100 * time.Millisecond)
		}
		advance(2 * time.Second)
		w.expectRejected("changed all the time")
		if n := w.hub.version - before - 100; n > 40 {
			t.Errorf("got %d writes in response to 100 edits, want at most 40", n)
		}
	})
}

func TestRelistDetectsDeletedReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWithRejectedPort(t)
		defer w.stop()
		w.modifyHub(func(h *fakeHub) {
			delete(h.reports, watch.Key{Namespace: "shop", Name: "edge-1"})
			h.self.ReplaceReports(nil, h.next())
		})
		advance(100 * time.Millisecond)
		w.expectRejected("missing in a list")

		// The proxy ignores a list of ProxyReports that is older than its own last write.
		advance(5 * time.Second)
		before := w.report("shop").ResourceVersion
		w.modifyHub(func(h *fakeHub) { h.self.ReplaceReports(nil, "1001") })
		advance(2 * time.Second)
		if after := w.report("shop").ResourceVersion; after != before {
			t.Errorf("stale list caused a write: version = %s, want %s", after, before)
		}
	})
}

func TestGoneEntryIsRestoredAfterReportDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.list(proxytest.Class(), proxytest.TargetGroup("shop", node(1, v1alpha1.TargetDraining)))
		advance(time.Minute)
		w.expectReport("shop", "n1 Gone 0")
		w.modifyHub(func(h *fakeHub) { h.dropReport(watch.Key{Namespace: "shop", Name: "edge-1"}) })
		advance(100 * time.Millisecond)
		w.expectReport("shop", "n1 Gone 0")
	})
}

func TestModifiedStatusIsReverted(t *testing.T) {
	for name, change := range map[string]func(*v1alpha1.Proxy){
		"emptied":           func(px *v1alpha1.Proxy) { px.Status = v1alpha1.ProxyStatus{} },
		"wrong versions":    func(px *v1alpha1.Proxy) { px.Status.AppliedResourceVersions[proxystate.LoadBalancers] = "999999" },
		"no report version": func(px *v1alpha1.Proxy) { px.Status.ReportResourceVersion = "" },
		"replaced":          func(px *v1alpha1.Proxy) { px.UID, px.Status = "another", v1alpha1.ProxyStatus{} },
		"pool":              func(px *v1alpha1.Proxy) { px.Spec.Pool = "core" },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := startWithRejectedPort(t)
				defer w.stop()
				w.openProxyWatch()
				advance(5 * time.Second)
				want := w.status()
				w.modifyHub(func(h *fakeHub) {
					px := h.proxies["edge-1"].DeepCopy()
					change(px)
					if name == "replaced" {
						h.self.Deleted(h.next())
					}
					h.put(px)
				})
				advance(time.Second)
				got := w.status()
				if got.Sequence <= want.Sequence && name != "emptied" && name != "replaced" {
					t.Errorf("sequence = %d, want more than %d", got.Sequence, want.Sequence)
				}
				got.Sequence = want.Sequence
				for i := range got.Conditions {
					got.Conditions[i].LastTransitionTime = want.Conditions[i].LastTransitionTime
				}
				if fmt.Sprint(got) != fmt.Sprint(want) {
					t.Errorf("status %+v, want %+v", got, want)
				}
				w.hub.mu.Lock()
				defer w.hub.mu.Unlock()
				if pool := w.hub.proxies["edge-1"].Spec.Pool; pool != "edge" {
					t.Errorf("pool %s", pool)
				}
			})
		})
	}
}

func TestProxyReportsObservedGenerationAfterSpecChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWithRejectedPort(t)
		defer w.stop()
		w.openProxyWatch()
		advance(5 * time.Second)

		w.modifyHub(func(h *fakeHub) {
			px := h.proxies["edge-1"].DeepCopy()
			px.Generation = 7
			h.put(px)
		})
		advance(time.Second)

		if got := w.status().ObservedGeneration; got != 7 {
			t.Errorf("status.observedGeneration = %d, want 7", got)
		}
	})
}
