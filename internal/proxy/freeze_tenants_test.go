package proxy

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// If a namespace is missing from the restored hub, the proxy cannot write a ProxyReport there. It
// lists that namespace's addresses in its ProxyReport in fairlead-system instead.
func TestMissingNamespaceClaimsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := startWithRestoredHub(t, "", f)
		defer w.stop()
		missing := func(yes bool) {
			w.hub.mu.Lock()
			defer w.hub.mu.Unlock()
			w.hub.terminating = map[string]bool{"lab": yes}
		}
		missing(true)
		w.list(f.class, f.shop)
		advance(time.Minute)
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.expectClaims("lab")
		w.expectClaims("ops", "192.0.2.3 own TCP/80")
		message := w.hubChanged().Message
		if st := w.status(); !slices.Equal(st.UnconfirmedNamespaces, []string{"lab"}) || !strings.Contains(message, "(lab, ops, shop)") || !strings.Contains(message, "missing or terminating (lab)") {
			t.Errorf("unexpected unconfirmed namespaces %v or message %q", st.UnconfirmedNamespaces, message)
		}
		orphaned := func() []v1alpha1.OrphanedAddressClaim {
			if r := w.report(v1alpha1.SystemNamespace); r != nil {
				return r.OrphanedAddressClaims
			}
			return nil
		}
		if got := orphaned(); len(got) != 1 || got[0].Namespace != "lab" || got[0].Address != "192.0.2.2" || got[0].LoadBalancer != "api" || !slices.Equal(got[0].Ports, []string{"TCP/80"}) {
			t.Errorf("orphaned claims = %+v, want one for lab/api", got)
		}
		for _, o := range []watch.Object{f.webAddr, f.opsAddr, f.apiAddr} {
			w.set(o)
		}
		advance(time.Second)
		if st := w.status(); !slices.Equal(st.UnconfirmedNamespaces, []string{"lab", "shop"}) || len(st.AppliedResourceVersions) == 0 || len(orphaned()) > 0 {
			t.Errorf("after restoring all Addresses: unexpected status %+v or orphaned claims %+v", st, orphaned())
		}
		w.expectListeners(allSockets...)
		w.delete(f.apiAddr) // An operator deletes the Address.
		advance(time.Minute)
		w.expectListeners(allSockets[0], allSockets[2])
	})
}

// Namespace lab is terminating, so the proxy lists lab's addresses in its ProxyReport in
// fairlead-system. A failed write in a third namespace must not make the proxy delete that report
// or try to write to lab again.
func TestFailedWriteKeepsOrphanedClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := startWithRestoredHub(t, "", f)
		defer w.stop()
		w.modifyHub(func(h *fakeHub) { h.terminating["lab"], h.faults["ops"] = true, "unavailable" })
		w.list(f.class, f.shop)
		advance(10 * time.Second) // Writes to namespace ops keep failing with 503.
		w.modifyHub(func(h *fakeHub) {
			if h.faultCount < 2 || h.terminatingWrites != 1 {
				t.Errorf("got %d failed writes in ops and %d in lab, want at least 2 and exactly 1", h.faultCount, h.terminatingWrites)
			}
		})
		done := w.hub.journal.take()
		if r := w.report(v1alpha1.SystemNamespace); r == nil || len(r.OrphanedAddressClaims) != 1 || slices.Contains(done, "delete "+v1alpha1.SystemNamespace) {
			t.Errorf("fairlead-system report = %+v after %v, want one orphaned claim and no deletion", r, done)
		}
	})
}

func TestClaimsMoveToRecreatedNamespace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := startWithRestoredHub(t, "", f)
		defer w.stop()
		missing := func(yes bool) {
			w.hub.mu.Lock()
			defer w.hub.mu.Unlock()
			w.hub.terminating = map[string]bool{"lab": yes}
		}
		missing(true)
		w.list(f.class, f.shop)
		advance(time.Minute)
		missing(false)
		advance(time.Minute)
		w.expectClaims("lab", "192.0.2.2 api TCP/80")
		if st, message := w.status(), w.hubChanged().Message; len(st.UnconfirmedNamespaces) > 0 || strings.Contains(message, "missing or terminating") || w.report(v1alpha1.SystemNamespace) != nil && len(w.report(v1alpha1.SystemNamespace).OrphanedAddressClaims) > 0 {
			t.Errorf("unexpected unconfirmed namespaces %v or message %q", st.UnconfirmedNamespaces, message)
		}
	})
}

// After a hub restore, the proxy resumes applying a tenant's changes once that tenant's Address
// objects are recreated. It does not wait for other tenants.
func TestTenantsResyncIndependently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := startWithRestoredHub(t, "", f)
		defer w.stop()
		w.list(f.web, f.webNodes, f.class, f.shop)
		w.set(proxytest.Tenant("lab", 1, 1))
		w.set(proxytest.Tenant("shop", 1, 1))
		moved := f.webNodes.DeepCopyObject().(*v1alpha1.TargetGroup)
		moved.Generation, moved.Spec.Targets[0].Addresses = 2, []string{"10.0.0.2"}
		w.set(moved)
		advance(time.Second)
		w.expectTargets("10.0.0.1")
		w.set(f.webAddr)
		advance(time.Second)
		w.expectTargets("10.0.0.2")
		w.expectListeners(allSockets...)
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.expectClaims("lab", "192.0.2.2 api TCP/80")
		w.expectClaims("ops", "192.0.2.3 own TCP/80")
		moved = moved.DeepCopy()
		moved.Generation, moved.Spec.Targets[0].Addresses = 3, []string{"10.0.0.3"}
		w.set(moved)
		advance(time.Second)
		w.expectTargets("10.0.0.3")

		// If the hub releases the address while the proxy recovers from a hub restore, the proxy keeps
		// serving the address and reports it as unallocated.
		w.set(proxytest.WithPhase(f.webAddr, v1alpha1.AddressReleasing))
		w.delete(f.web)
		advance(time.Second)
		w.expectClaims("shop", "192.0.2.1 web TCP/80")
		w.expectListeners(allSockets...)
		w.set(f.webAddr)
		w.set(f.web)
		// After a hub restore, the proxy does not serve a new namespace until the hub again has an
		// Address object for every address that the proxy already serves.
		fresh, freshAt := proxytest.LoadBalancer("fresh", "web", "192.0.2.4")
		w.set(fresh)
		w.set(freshAt)
		w.set(f.opsAddr)
		w.set(f.ops)
		advance(time.Second)
		w.expectClaims("shop")
		w.expectClaims("ops")
		w.expectListeners(allSockets...)
		w.set(f.apiAddr)
		w.set(f.api)
		advance(time.Second)
		w.expectResynced(1)
		w.expectListeners(append(allSockets[:3:3], "192.0.2.4:80/TCP")...)
	})
}

func TestNewProxyAdoptsEpochWithoutResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(proxytest.Class(), proxytest.Tenant("shop", 3, 3))
		advance(time.Second)
		w.set(proxytest.Tenant("shop", 4, 4))
		advance(time.Second)
		if st := w.status(); st.Epoch != 4 || st.ResyncedEpoch != 0 {
			t.Errorf("epoch = %d, resyncedEpoch = %d; want 4, 0", st.Epoch, st.ResyncedEpoch)
		}
	})
}
