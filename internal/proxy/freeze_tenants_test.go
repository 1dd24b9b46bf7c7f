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

// Claims from a missing namespace are reported in fairlead-system, so that they do not block
// recovery.
func TestNamespacesThatTheHubLacksAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := restored(t, "", f)
		defer w.stop()
		missing := func(yes bool) {
			w.hub.mu.Lock()
			defer w.hub.mu.Unlock()
			w.hub.ending = map[string]bool{"lab": yes}
		}
		missing(true)
		w.list(f.class_, f.shop)
		settle(time.Minute)
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.wantAgainst("lab")
		w.wantAgainst("ops", "192.0.2.3 own TCP/80")
		says := w.condition().Message
		if st := w.status(); !slices.Equal(st.Held, []string{"lab"}) || !strings.Contains(says, "(lab, ops, shop)") || !strings.Contains(says, "missing or terminating (lab)") {
			t.Errorf("unexpected unconfirmed namespaces %v or message %q", st.Held, says)
		}
		elsewhere := func() []v1alpha1.MissingServedAddress {
			if r := w.report(v1alpha1.SystemNamespace); r != nil {
				return r.ServesMissing
			}
			return nil
		}
		if got := elsewhere(); len(got) != 1 || got[0].Namespace != "lab" || got[0].Address != "192.0.2.2" || got[0].LoadBalancer != "api" || !slices.Equal(got[0].Ports, []string{"TCP/80"}) {
			t.Errorf("orphaned claims = %+v, want one for lab/api", got)
		}
		for _, o := range []watch.Object{f.webAt, f.ownAt, f.apiAt} {
			w.set(o)
		}
		settle(time.Second)
		if st := w.status(); !slices.Equal(st.Held, []string{"lab", "shop"}) || len(st.AppliedResourceVersions) == 0 || len(elsewhere()) > 0 {
			t.Errorf("after restoring all Addresses: unexpected status %+v or orphaned claims %+v", st, elsewhere())
		}
		w.serves(ours...)
		w.delete(f.apiAt) // An operator deletes the Address.
		settle(time.Minute)
		w.serves(ours[0], ours[2])
	})
}

// A failed write triggers a relist of the reports. That must not drop orphaned claims or retry the
// missing namespace.
func TestAFailedWriteTakesBackNothingOfANamespaceThatTheHubLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := restored(t, "", f)
		defer w.stop()
		w.foreign(func(h *fakeHub) { h.ending["lab"], h.trouble["ops"] = true, "unavailable" })
		w.list(f.class_, f.shop)
		settle(10 * time.Second) // Writes to namespace ops keep failing with 503.
		w.foreign(func(h *fakeHub) {
			if h.troubled < 2 || h.ended != 1 {
				t.Errorf("got %d failed writes in ops and %d in lab, want at least 2 and exactly 1", h.troubled, h.ended)
			}
		})
		done := w.hub.journal.take()
		if r := w.report(v1alpha1.SystemNamespace); r == nil || len(r.ServesMissing) != 1 || slices.Contains(done, "delete "+v1alpha1.SystemNamespace) {
			t.Errorf("fairlead-system report = %+v after %v, want one orphaned claim and no deletion", r, done)
		}
	})
}

func TestANamespaceThatComesBackIsToldThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := restored(t, "", f)
		defer w.stop()
		missing := func(yes bool) {
			w.hub.mu.Lock()
			defer w.hub.mu.Unlock()
			w.hub.ending = map[string]bool{"lab": yes}
		}
		missing(true)
		w.list(f.class_, f.shop)
		settle(time.Minute)
		missing(false)
		settle(time.Minute)
		w.wantAgainst("lab", "192.0.2.2 api TCP/80")
		if st, says := w.status(), w.condition().Message; len(st.Held) > 0 || strings.Contains(says, "missing or terminating") || w.report(v1alpha1.SystemNamespace) != nil && len(w.report(v1alpha1.SystemNamespace).ServesMissing) > 0 {
			t.Errorf("unexpected unconfirmed namespaces %v or message %q", st.Held, says)
		}
	})
}

// A Tenant resyncs once its Addresses are restored, even if another Tenant's cannot be.
func TestATenantThawsThoughAnotherCannot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := restored(t, "", f)
		defer w.stop()
		w.list(f.web, f.webNodes, f.class_, f.shop)
		w.set(proxytest.Tenant("lab", 1, 1))
		w.set(proxytest.Tenant("shop", 1, 1))
		moved := f.webNodes.DeepCopyObject().(*v1alpha1.TargetGroup)
		moved.Generation, moved.Spec.Targets[0].Addresses = 2, []string{"10.0.0.2"}
		w.set(moved)
		settle(time.Second)
		w.members("10.0.0.1")
		w.set(f.webAt)
		settle(time.Second)
		w.members("10.0.0.2")
		w.serves(ours...)
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.wantAgainst("lab", "192.0.2.2 api TCP/80")
		w.wantAgainst("ops", "192.0.2.3 own TCP/80")
		moved = moved.DeepCopy()
		moved.Generation, moved.Spec.Targets[0].Addresses = 3, []string{"10.0.0.3"}
		w.set(moved)
		settle(time.Second)
		w.members("10.0.0.3")

		// If a restored allocation is removed again, the proxy keeps serving it and claims it again.
		w.set(proxytest.WithPhase(f.webAt, v1alpha1.AddressReleasing))
		w.delete(f.web)
		settle(time.Second)
		w.wantAgainst("shop", "192.0.2.1 web TCP/80")
		w.serves(ours...)
		w.set(f.webAt)
		w.set(f.web)
		// A new namespace waits until all served addresses are allocated.
		fresh, freshAt := proxytest.LoadBalancer("fresh", "web", "192.0.2.4")
		w.set(fresh)
		w.set(freshAt)
		w.set(f.ownAt)
		w.set(f.own)
		settle(time.Second)
		w.wantAgainst("shop")
		w.wantAgainst("ops")
		w.serves(ours...)
		w.set(f.apiAt)
		w.set(f.api)
		settle(time.Second)
		w.isThawed(1)
		w.serves(append(ours[:3:3], "192.0.2.4:80/TCP")...)
	})
}

func TestOneThatIsNewSaysThatItSawNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		w.opened()
		w.list(proxytest.Class(), proxytest.Tenant("shop", 3, 3))
		settle(time.Second)
		w.set(proxytest.Tenant("shop", 4, 4))
		settle(time.Second)
		if st := w.status(); st.Epoch != 4 || st.ThawedEpoch != 0 {
			t.Errorf("epoch = %d, resyncedEpoch = %d; want 4, 0", st.Epoch, st.ThawedEpoch)
		}
	})
}
