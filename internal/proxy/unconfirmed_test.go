package proxy

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

func TestFailingNamespaceDoesNotBlockOthers(t *testing.T) {
	for how, within := range map[string]time.Duration{"unavailable": 2 * time.Second, "timeout": 2 * time.Second, "error": time.Second, "hang": 4 * time.Second, "broken": 2 * time.Second} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, "")
				defer w.stop()
				w.list(proxytest.Class())
				advance(2 * time.Second)
				w.modifyHub(func(h *fakeHub) { h.faults["bad"] = how })
				bad, good := proxytest.TargetGroup("bad", node(1, v1alpha1.TargetDraining)), proxytest.TargetGroup("good", node(1, v1alpha1.TargetDraining))
				w.set(bad)
				w.set(good)
				last := fmt.Sprint(w.version)
				advance(within)
				w.expectReport("good", "n1 Gone 0")
				if st := w.status(); !slices.Equal(st.UnconfirmedNamespaces, []string{"bad"}) || st.AppliedResourceVersions[proxystate.TargetGroups] != last {
					t.Errorf("status = %+v, want namespace bad unconfirmed and applied version %s", st, last)
				}

				// Retries must back off and must not block updates in other namespaces.
				calls := w.hub.faultCount
				for i := range 100 {
					good.Spec.Targets[0].Name, good.Generation = fmt.Sprint("n", i), int64(i+2)
					w.set(good)
					advance(time.Second)
					w.expectReport("good", fmt.Sprintf("n%d Gone 0", i))
					if got := w.status().AppliedResourceVersions[proxystate.TargetGroups]; got != fmt.Sprint(w.version) {
						t.Fatalf("applied version = %s after one second, want %d", got, w.version)
					}
				}
				if n := w.hub.faultCount - calls; n < 2 || n > 10 {
					t.Errorf("got %d write attempts in 100s, want 2 to 10", n)
				}
				w.modifyHub(func(h *fakeHub) { delete(h.faults, "bad") })
				advance(70 * time.Second)
				w.expectReport("bad", "n1 Gone 0")
				if held := w.status().UnconfirmedNamespaces; len(held) != 0 {
					t.Errorf("unconfirmed namespaces = %v after recovery, want none", held)
				}
			})
		})
	}
}

// A hub outage must not trigger per-namespace backoff, which would delay ProxyReports after the hub
// returns.
func TestReportsResumeAfterHubOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		advance(2 * time.Second)
		w.hub.disconnect()
		w.set(proxytest.TargetGroup("shop", node(1, v1alpha1.TargetDraining)))
		advance(5 * time.Minute)
		w.hub.reconnect()
		advance(2500 * time.Millisecond)
		w.expectReport("shop", "n1 Gone 0")
		if st := w.status(); len(st.UnconfirmedNamespaces) != 0 || st.AppliedResourceVersions[proxystate.TargetGroups] != fmt.Sprint(w.version) {
			t.Errorf("status %+v", st)
		}
	})
}

func TestReportsResumeAfterHubHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		advance(2 * time.Second)
		w.modifyHub(func(h *fakeHub) { h.hung = true })
		w.set(proxytest.TargetGroup("shop", node(1, v1alpha1.TargetDraining)))
		advance(time.Minute)
		w.modifyHub(func(h *fakeHub) { h.hung = false })
		advance(watch.RequestTimeout + 5*time.Second)
		w.expectReport("shop", "n1 Gone 0")
		if st := w.status(); len(st.UnconfirmedNamespaces) != 0 || st.AppliedResourceVersions[proxystate.TargetGroups] != fmt.Sprint(w.version) {
			t.Errorf("status %+v", st)
		}
	})
}

// A ProxyReport cannot be created in a terminating namespace, so the proxy cannot report a failed
// port there. It must list the namespace in status.unconfirmedNamespaces, or the port would look
// served.
func TestRejectionInTerminatingNamespaceIsUnconfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		refuse := func(address string) {
			w.dp.mu.Lock()
			defer w.dp.mu.Unlock()
			w.dp.reject[lb.Socket{Address: netip.MustParseAddr(address), Protocol: lb.TCP, Port: 80}] = "PortInUse"
		}
		refuse("192.0.2.1")
		refuse("192.0.2.2")
		w.modifyHub(func(h *fakeHub) { h.terminating["shop"] = true })
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(proxytest.Class(), l, a, proxytest.TargetGroup("shop", node(1, "")))
		advance(time.Second)
		if st := w.status(); !slices.Equal(st.UnconfirmedNamespaces, []string{"shop"}) || st.AppliedResourceVersions[proxystate.LoadBalancers] == "" {
			t.Errorf("status = %+v, want namespace shop unconfirmed", st)
		}
		// The proxy does not retry the rejected ProxyReport write before its backoff ends, unless the
		// report changes.
		tried := w.hub.terminatingWrites
		advance(20 * time.Second)
		if n := w.hub.terminatingWrites - tried; n > 0 {
			t.Errorf("got %d writes to a terminating namespace, want 0", n)
		}
		w.modifyHub(func(h *fakeHub) { delete(h.terminating, "shop") })
		next, at := proxytest.LoadBalancer("shop", "api", "192.0.2.2")
		w.set(next)
		w.set(at)
		advance(time.Second)
		if r := w.report("shop"); r == nil || len(r.Rejected) != 2 {
			t.Errorf("the report is %+v", r)
		}
		if held := w.status().UnconfirmedNamespaces; len(held) != 0 {
			t.Errorf("unconfirmed namespaces = %v after recovery, want none", held)
		}
	})
}
