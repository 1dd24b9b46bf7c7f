package proxy

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestRestoredHubFreezesConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := startWithRestoredHub(t, "", f)
		defer w.stop()
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.list(f.class, f.shop)
		advance(time.Second)
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.expectListeners(allSockets...)
		w.expectTargets("10.0.0.1")
		w.expectClaims("shop", "192.0.2.1 web TCP/80")
		w.expectClaims("lab", "192.0.2.2 api TCP/80")
		w.expectClaims("ops", "192.0.2.3 own TCP/80")
		advance(time.Hour)
		w.expectListeners(allSockets...)

		// The manager restores the Addresses one by one.
		w.set(f.webAddr)
		w.set(f.opsAddr)
		advance(time.Second)
		w.expectClaims("shop")
		w.expectClaims("lab", "192.0.2.2 api TCP/80")
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.set(f.apiAddr)
		advance(time.Second)
		// All Addresses are back. Namespaces lab and shop still wait for their agents to resync; ops
		// has no agent.
		if st := w.status(); !slices.Equal(st.UnconfirmedNamespaces, []string{"lab", "shop"}) || len(st.AppliedResourceVersions) == 0 || w.hubChanged().Status != metav1.ConditionTrue {
			t.Fatalf("unexpected status after all Addresses were restored: %+v", st)
		}
		w.expectListeners(allSockets...)
		// A changed Service takes effect once its agent has resynchronized.
		web := f.web.DeepCopy()
		web.Generation, web.Spec.Ports[0].TargetPort = 2, 9090
		w.set(web)
		w.set(proxytest.Tenant("shop", 1, 0))
		advance(time.Second)
		w.expectListeners(allSockets...)
		w.expectTargets("10.0.0.1")
		w.set(f.webNodes)
		w.set(proxytest.Tenant("shop", 1, 1))
		advance(time.Second)
		w.expectTargets("10.0.0.1")
		if st := w.status(); !slices.Equal(st.UnconfirmedNamespaces, []string{"lab"}) || st.Epoch != 0 {
			t.Fatalf("status = %+v, want only lab unconfirmed", st)
		}
		w.dp.mu.Lock()
		for _, p := range w.dp.config.Tenants["shop"].Pools {
			if p.Check.Port != 9090 {
				t.Errorf("pool = %+v, want check port 9090", p)
			}
		}
		w.dp.mu.Unlock()
		// Tenant lab is still missing from the hub, but its LoadBalancer keeps working.
		advance(time.Hour)
		w.expectListeners(allSockets...)
		w.set(f.api)
		w.set(proxytest.Tenant("lab", 1, 1))
		advance(time.Second)
		w.expectResynced(1)
		w.expectListeners(allSockets...)
		// Changes apply normally again.
		w.set(proxytest.WithPhase(f.webAddr, v1alpha1.AddressReleasing))
		advance(time.Second)
		w.expectListeners(allSockets[1:]...)
	})
}

// After this hub restore, the hub's UID and resource versions look normal. The only sign is that
// the write counter in the Proxy's status.sequence has decreased.
func TestDetectsRestoreWithBumpedRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(f.class, f.shop)
		advance(time.Second)
		old := w.hub.backup()
		for _, o := range f.all() {
			w.set(o)
		}
		advance(time.Second)
		w.breakWatches()
		old.version += 1_000_000
		w.hub.restore(old)
		w.version += 1_000_000
		// After the restore, the watches resume without a relist and report deletions that no user
		// made.
		for r := range watch.NumResources {
			w.proxy.inbox.Opened(r)
		}
		w.delete(f.web)
		w.delete(f.webAddr)
		w.openProxyWatch()
		advance(time.Second)
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.expectListeners(allSockets...)
	})
}

// The response to the proxy's last status update is lost, so only the watch shows that the update
// succeeded. The proxy must still detect a hub restore that undoes the update.
func TestDetectsRestoreAfterLostResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(f.class, f.shop)
		advance(time.Second)
		old := w.hub.backup()
		w.hub.mu.Lock()
		w.hub.crashAfterStatus = true
		w.hub.mu.Unlock()
		for _, o := range f.all() {
			w.set(o)
		}
		advance(5 * time.Second)
		w.breakWatches()
		old.version += 1_000_000
		w.hub.restore(old)
		w.hub.reconnect()
		w.version += 1_000_000
		w.openProxyWatch()
		w.list(f.class, f.shop)
		advance(5 * time.Second)
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.expectListeners(allSockets...)
	})
}

// The Proxy's status has not changed since the backup. The only sign of the hub restore is that
// lists return lower resource versions than before.
func TestDetectsRestoreFromOlderList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(time.Second)
		w.breakWatches()
		w.openProxyWatch()
		w.version = 20
		w.list()
		advance(time.Second)
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.expectListeners(allSockets...)
	})
}

func TestReplacedHubFreezesConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(time.Second)
		first := w.hub.backup()
		w.breakWatches()
		w.hub.replace("another")
		w.openProxyWatch()
		advance(time.Second)
		w.expectFrozen(v1alpha1.ReasonHubReplaced)
		if st := w.status(); st.HubUID != "another" {
			t.Errorf("hub %s", st.HubUID)
		}
		w.version = 10
		w.list()
		advance(time.Minute)
		w.expectListeners(allSockets...)
		w.expectClaims("shop", "192.0.2.1 web TCP/80")

		// The proxy is pointed back at its original hub.
		w.breakWatches()
		w.hub.restore(first)
		w.hub.mu.Lock()
		w.hub.uid = "hub-uid"
		w.hub.mu.Unlock()
		w.openProxyWatch()
		w.version = 1000
		advance(time.Second)
		w.list(f.all()...)
		advance(time.Second)
		if st := w.status(); len(st.AppliedResourceVersions) == 0 || w.hubChanged().Status == metav1.ConditionTrue {
			t.Errorf("status = %+v, want it in sync with the original hub", st)
		}
		w.expectListeners(allSockets...)
		w.set(proxytest.WithPhase(f.webAddr, v1alpha1.AddressReleasing))
		advance(time.Second)
		w.expectListeners(allSockets[1:]...)
	})
}

func TestUnobservedProxyDeletionFreezes(t *testing.T) {
	for name, seen := range map[string]bool{"seen": true, "unseen": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestObjects()
				w := newFixture(t, "")
				defer w.stop()
				w.openProxyWatch()
				w.list(f.all()...)
				advance(time.Second)
				if !seen {
					w.breakWatches()
				}
				w.hub.mu.Lock()
				delete(w.hub.proxies, "edge-1")
				version := w.hub.next()
				w.hub.mu.Unlock()
				if seen {
					w.proxy.self.Deleted(version)
					advance(time.Second)
					w.breakWatches()
				}
				w.openProxyWatch()
				advance(time.Second)
				if !seen {
					w.expectFrozen(v1alpha1.ReasonHubRestored)
				}
				w.list(f.all()...)
				advance(time.Second)
				w.expectListeners(allSockets...)
				if seen {
					if c := w.hubChanged(); c.Type != "" || len(w.status().AppliedResourceVersions) == 0 {
						t.Errorf("condition = %+v, applied versions = %+v; want versions and no condition", c, w.status().AppliedResourceVersions)
					}
				}
			})
		})
	}
}

func TestEventsWaitForHubVerification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(time.Second)
		w.hub.disconnect()
		w.breakWatches()
		w.openProxyWatch()
		for r := range watch.NumResources {
			w.proxy.inbox.Opened(r)
		}
		w.delete(f.webAddr)
		advance(time.Hour)
		w.expectListeners(allSockets...)
		w.hub.reconnect()
		advance(5 * time.Second)
		w.expectListeners(allSockets[1:]...)
		if c := w.hubChanged(); c.Type != "" {
			t.Errorf("condition %+v", c)
		}
	})
}

func TestFenceEndsFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := startWithRestoredHub(t, t.TempDir(), f)
		defer w.stop()
		w.list(f.class, f.shop)
		advance(time.Second)
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
		advance(time.Second)
		w.expectListeners()
		if c := w.hubChanged(); c.Status != metav1.ConditionFalse {
			t.Errorf("condition %+v", c)
		}
		w.fence(nil)
		w.set(proxytest.Tenant("shop", 1, 1))
		advance(time.Second)
		w.expectListeners()
		if st := w.status(); st.Epoch != 1 || st.ResyncedEpoch != 0 {
			t.Errorf("epoch = %d, resyncedEpoch = %d; want 1, 0", st.Epoch, st.ResyncedEpoch)
		}
		w.set(f.web)
		w.set(f.webAddr)
		advance(time.Second)
		w.expectListeners(allSockets[0])
	})
}

// A restarted proxy detects a hub restore by comparing the hub with the state saved on disk.
func TestStartsFrozenAfterHubChange(t *testing.T) {
	for name, again := range map[string]bool{"restored while stopped": false, "frozen before": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestObjects()
				dir := t.TempDir()
				w := newFixture(t, dir)
				w.openProxyWatch()
				w.list(f.class, f.shop)
				advance(time.Second)
				old := w.hub.backup()
				for _, o := range f.all() {
					w.set(o)
				}
				advance(5 * time.Second)
				if again {
					w.breakWatches()
					w.hub.restore(old)
					w.openProxyWatch()
					advance(time.Second)
					w.expectFrozen(v1alpha1.ReasonHubRestored)
					w.stop()
				} else {
					w.stop()
					w.hub.restore(old)
				}
				w.restart(dir)
				defer func() { w.stop() }()
				w.version = 50
				w.openProxyWatch()
				advance(time.Second)
				w.list(f.class, f.shop)
				advance(time.Second)
				w.expectListeners(allSockets...)
				w.expectFrozen(v1alpha1.ReasonHubRestored)
				w.expectClaims("shop", "192.0.2.1 web TCP/80")
				for _, o := range f.all() {
					w.set(o)
				}
				w.set(proxytest.Tenant("shop", 1, 1))
				w.set(proxytest.Tenant("lab", 1, 1))
				advance(time.Second)
				w.expectResynced(1)
				w.expectListeners(allSockets...)
				advance(time.Second)
				w.stop()

				// Recovery is complete, so another restart must not report HubChanged.
				w.restart(dir)
				w.openProxyWatch()
				advance(time.Second)
				w.list(append(f.all()[:8:8], proxytest.Tenant("shop", 1, 1), proxytest.Tenant("lab", 1, 1))...)
				advance(time.Second)
				w.expectListeners(allSockets...)
				if st := w.status(); len(st.AppliedResourceVersions) == 0 || st.Epoch != 1 || st.ResyncedEpoch != 1 || w.hubChanged().Type != "" {
					t.Errorf("status %+v", st)
				}
			})
		})
	}
}

func TestSecondRestoreRestartsResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := startWithRestoredHub(t, "", f)
		defer w.stop()
		w.list(f.class, f.shop)
		advance(time.Second)
		second := w.hub.backup()
		w.set(f.webAddr)
		w.set(f.apiAddr)
		advance(time.Second)
		w.expectClaims("ops", "192.0.2.3 own TCP/80")
		w.expectClaims("shop")
		w.breakWatches()
		w.hub.restore(second)
		w.openProxyWatch()
		advance(time.Second)
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.list(f.class, f.shop)
		advance(time.Second)
		w.expectClaims("shop", "192.0.2.1 web TCP/80")
		w.expectListeners(allSockets...)
	})
}

// A second hub restore can discard the objects that the agents rewrote after the first restore, so
// the proxy waits for the agents to resync again. A proxy that restarts during recovery also waits,
// because it may have missed a second restore.
func TestEpochSeenWhileFrozenIsNotReused(t *testing.T) {
	for name, again := range map[string]bool{"changed again": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestObjects()
				dir := t.TempDir()
				w := startWithRestoredHub(t, dir, f)
				defer func() { w.stop() }()
				all := f.all()
				all[8], all[9] = proxytest.Tenant("shop", 1, 1), proxytest.Tenant("lab", 1, 0)
				w.list(all...)
				advance(time.Second)
				if st := w.status(); !slices.Equal(st.UnconfirmedNamespaces, []string{"lab"}) {
					t.Fatalf("status = %+v, want only lab unconfirmed", st)
				}
				second := w.hub.backup()
				moved := f.webNodes.DeepCopyObject().(*v1alpha1.TargetGroup)
				moved.Generation, moved.Spec.Targets[0].Addresses = 2, []string{"10.0.0.2"}
				w.set(moved)
				advance(5 * time.Second)
				w.expectTargets("10.0.0.2")
				if again {
					w.stop()
					w.hub.restore(second)
					w.restart(dir)
				} else {
					w.breakWatches()
					w.hub.restore(second)
				}
				w.version = 90
				w.openProxyWatch()
				advance(time.Second)
				w.list(all...)
				advance(time.Minute)
				w.expectTargets("10.0.0.2")
				if st := w.status(); !slices.Equal(st.UnconfirmedNamespaces, []string{"lab", "shop"}) || st.Epoch != 1 {
					t.Fatalf("status = %+v, want lab and shop unconfirmed in epoch 1", st)
				}
				w.set(proxytest.Tenant("shop", 2, 2))
				w.set(proxytest.Tenant("lab", 2, 2))
				advance(time.Second)
				w.expectTargets("10.0.0.1")
				w.expectResynced(2)
			})
		})
	}
}

// The Proxy object is deleted, and an address that the proxy served goes to another LoadBalancer.
// If the proxy was stopped at the time, it drops the old allocation when it restarts. If it was
// running, it assumes that the hub was restored and keeps serving the old allocation.
func TestRestartWithDeletedProxyDropsReallocatedAddresses(t *testing.T) {
	for name, ran := range map[string]bool{"stopped": false, "stopped twice": false, "ran": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestObjects()
				dir := t.TempDir()
				w := newFixture(t, dir)
				defer func() { w.stop() }()
				w.openProxyWatch()
				w.list(f.all()...)
				advance(5 * time.Second)
				if ran {
					w.breakWatches()
				} else {
					w.stop()
				}
				w.hub.mu.Lock()
				delete(w.hub.proxies, "edge-1")
				w.hub.mu.Unlock()
				if !ran {
					w.restart(dir)
					synctest.Wait()
				}
				w.openProxyWatch()
				advance(time.Second)
				if name == "stopped twice" {
					w.stop()
					w.restart(dir)
					synctest.Wait()
					w.openProxyWatch()
					advance(time.Second)
				}
				rival, rivalAt := proxytest.LoadBalancer("rival", "web", f.webAddr.Name)
				w.list(rival, rivalAt, f.opsAddr, f.class, f.shop)
				advance(time.Second)
				w.expectFrozen(v1alpha1.ReasonHubRestored)
				w.expectClaims("lab", "192.0.2.2 api TCP/80")
				if ran {
					w.expectClaims("shop", "192.0.2.1 web TCP/80")
					w.expectListeners(allSockets...)
					return
				}
				w.expectClaims("shop")
				w.expectListeners(allSockets[1:]...)
				w.set(f.apiAddr)
				advance(time.Second)
				w.expectListeners(allSockets...)
				w.dp.mu.Lock()
				defer w.dp.mu.Unlock()
				if s := w.dp.config.Tenants["rival"]; s == nil || len(s.Frontends) != 1 {
					t.Errorf("rival is not served: %+v", w.dp.config.Tenants)
				}
			})
		})
	}
}

// A restored hub has an outdated Proxy status, which the manager would trust once the proxy renews
// its Lease. The proxy must therefore report the restore in the HubChanged condition before it
// renews.
func TestHubChangedIsSetBeforeLeaseRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(f.class, f.shop)
		advance(time.Second)
		old := w.hub.backup()
		for _, o := range f.all() {
			w.set(o)
		}
		advance(15 * time.Second)
		w.hub.fail(0.3)
		w.breakWatches()
		w.hub.restore(old)
		w.openProxyWatch()
		renewed := func() bool {
			w.hub.mu.Lock()
			defer w.hub.mu.Unlock()
			k := watch.Key{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}
			return w.hub.leases[k].ResourceVersion != old.leases[k].ResourceVersion
		}
		for range 600_000 { // Random failures can repeat many times.
			advance(time.Millisecond)
			if renewed() {
				break
			}
		}
		if !renewed() || w.hubChanged().Status != metav1.ConditionTrue {
			t.Errorf("renewed: %v; condition %+v", renewed(), w.hubChanged())
		}
	})
}

func TestRestartWhileFrozenKeepsServingAndClaiming(t *testing.T) {
	s := newHostFixture(t)
	first := s.start(nil)
	s.waitActive(first)
	s.hub.replace("another")
	for r := range watch.NumResources + 1 {
		first.inbox.Lost(r)
	}
	s.waitFrozen(first)
	first.stop()
	if err := <-first.ended; err != nil {
		t.Error(err)
	}

	next := s.startUnsynced(nil)
	s.waitFrozen(next)
	for r := range watch.NumResources {
		next.inbox.Replace(r, nil, "5")
	}
	s.waitFor("the new process reports its address claims", func() bool {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		r := s.hub.reports[watch.Key{Namespace: "red", Name: "edge-1"}]
		return r != nil && r.InstanceID == next.instanceID && len(r.AddressClaims) == 1 && r.AddressClaims[0].LoadBalancer == "web" && len(r.AddressClaims[0].Ports) == 2
	})
	if err := s.get(); err != nil {
		t.Error(err)
	}
}

func TestNoWritesToUnverifiedHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, t.TempDir())
		defer w.stop()
		w.openProxyWatch()
		w.list(f.class, f.shop)
		advance(time.Minute)
		w.hub.mu.Lock()
		w.hub.forbidUID = true
		before := w.hub.version
		w.hub.mu.Unlock()
		w.breakWatches()
		w.openProxyWatch()
		for _, o := range f.all() {
			w.set(o)
		}
		advance(10 * time.Minute)
		w.expectListeners(allSockets...)
		w.hub.mu.Lock()
		if n := w.hub.version - before; n > 0 {
			t.Errorf("got %d writes, want 0", n)
		}
		w.hub.forbidUID = false
		w.hub.mu.Unlock()
		advance(5 * time.Second)
		if st := w.status(); st.Frontends != 3 || w.hubChanged().Type != "" {
			t.Errorf("status %+v", st)
		}
	})
}

// A response from the old hub can arrive after the proxy has switched to its replacement.
func TestLateResponseIsIgnoredAfterHubChange(t *testing.T) {
	in := watch.NewInbox(func(watch.Resource, string) {})
	in.RecordWrite(0, "one", "px", 5)
	in.Lost(watch.SelfProxy)
	q, _ := in.BeginVerification()
	in.FinishVerification(q, watch.HubState{HubUID: "two"})
	in.RecordWrite(0, "one", "px", 6)
	in.Lost(watch.SelfProxy)
	q, _ = in.BeginVerification()
	in.FinishVerification(q, watch.HubState{HubUID: "two"})
	if generation, _ := in.Generation(); generation != 1 || in.Frozen() == nil || in.Identity().Sequence != 5 {
		t.Errorf("generation = %d, frozen = %v, identity = %+v; want 1, non-nil, sequence 5", generation, in.Frozen(), in.Identity())
	}
}

// If the Proxy object is missing, either it was deleted or the hub was restored. While the watch is
// connected, the proxy must wait for a delete event instead of assuming a restore.
func TestVerificationWaitsForDeleteEvent(t *testing.T) {
	in := watch.NewInbox(func(watch.Resource, string) {})
	in.RecordWrite(0, "one", "px", 5)
	in.Opened(watch.SelfProxy)
	q, _ := in.BeginVerification()
	in.FinishVerification(q, watch.HubState{HubUID: "one", Proxy: &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{UID: "px"}, Status: v1alpha1.ProxyStatus{Sequence: 5}}})
	in.RequestVerification()
	q, _ = in.BeginVerification()
	in.FinishVerification(q, watch.HubState{HubUID: "one"})
	if in.Verified() || in.Frozen() != nil {
		t.Errorf("before the delete event: verified = %v, frozen = %v; want false, nil", in.Verified(), in.Frozen())
	}
	in.SelfDeleted()
	q, _ = in.BeginVerification()
	in.FinishVerification(q, watch.HubState{HubUID: "one"})
	if !in.Verified() || in.Frozen() != nil {
		t.Errorf("after the delete event: verified = %v, frozen = %v; want true, nil", in.Verified(), in.Frozen())
	}
}
