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

func TestARestoredHubFreezesWhatIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := restored(t, "", f)
		defer w.stop()
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.list(f.class_, f.shop)
		settle(time.Second)
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.serves(ours...)
		w.members("10.0.0.1")
		w.wantAgainst("shop", "192.0.2.1 web TCP/80")
		w.wantAgainst("lab", "192.0.2.2 api TCP/80")
		w.wantAgainst("ops", "192.0.2.3 own TCP/80")
		settle(time.Hour)
		w.serves(ours...)

		// The manager restores the Addresses one by one.
		w.set(f.webAt)
		w.set(f.ownAt)
		settle(time.Second)
		w.wantAgainst("shop")
		w.wantAgainst("lab", "192.0.2.2 api TCP/80")
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.set(f.apiAt)
		settle(time.Second)
		// All Addresses match. The proxy retains the LoadBalancer in ops, which has no Tenant, and
		// waits for the agents of lab and shop.
		if st := w.status(); !slices.Equal(st.Held, []string{"lab", "shop"}) || len(st.AppliedResourceVersions) == 0 || w.condition().Status != metav1.ConditionTrue {
			t.Fatalf("unexpected status after all Addresses were restored: %+v", st)
		}
		w.serves(ours...)
		// A changed Service takes effect once its agent has resynchronized.
		web := f.web.DeepCopy()
		web.Generation, web.Spec.Ports[0].TargetPort = 2, 9090
		w.set(web)
		w.set(proxytest.Tenant("shop", 1, 0))
		settle(time.Second)
		w.serves(ours...)
		w.members("10.0.0.1")
		w.set(f.webNodes)
		w.set(proxytest.Tenant("shop", 1, 1))
		settle(time.Second)
		w.members("10.0.0.1")
		if st := w.status(); !slices.Equal(st.Held, []string{"lab"}) || st.Epoch != 0 {
			t.Fatalf("status = %+v, want only lab unconfirmed", st)
		}
		w.dp.mu.Lock()
		for _, p := range w.dp.program.Tenants["shop"].Pools {
			if p.Check.Port != 9090 {
				t.Errorf("pool = %+v, want check port 9090", p)
			}
		}
		w.dp.mu.Unlock()
		// The other Tenant is still missing, and its LoadBalancer keeps working.
		settle(time.Hour)
		w.serves(ours...)
		w.set(f.api)
		w.set(proxytest.Tenant("lab", 1, 1))
		settle(time.Second)
		w.isThawed(1)
		w.serves(ours...)
		// Changes apply normally again.
		w.set(proxytest.WithPhase(f.webAt, v1alpha1.AddressReleasing))
		settle(time.Second)
		w.serves(ours[1:]...)
	})
}

// The hub UID and the resource versions look normal, so only status.sequence reveals the restore.
func TestBumpedRevisionsDoNotHideARestoredHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, "")
		defer w.stop()
		w.opened()
		w.list(f.class_, f.shop)
		settle(time.Second)
		old := w.hub.copy()
		for _, o := range f.all() {
			w.set(o)
		}
		settle(time.Second)
		w.lost()
		old.version += 1_000_000
		w.hub.restore(old)
		w.version += 1_000_000
		// The watches resume without a relist and deliver spurious deletions.
		for r := range watch.NumResources {
			w.proxy.inbox.Opened(r)
		}
		w.delete(f.web)
		w.delete(f.webAt)
		w.opened()
		settle(time.Second)
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.serves(ours...)
	})
}

// The proxy learns of its last status update only from the watch, because the response is lost.
func TestAnAnswerThatWasLostDoesNotHideARestoredHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, "")
		defer w.stop()
		w.opened()
		w.list(f.class_, f.shop)
		settle(time.Second)
		old := w.hub.copy()
		w.hub.mu.Lock()
		w.hub.dying = true
		w.hub.mu.Unlock()
		for _, o := range f.all() {
			w.set(o)
		}
		settle(5 * time.Second)
		w.lost()
		old.version += 1_000_000
		w.hub.restore(old)
		w.hub.comeBack()
		w.version += 1_000_000
		w.opened()
		w.list(f.class_, f.shop)
		settle(5 * time.Second)
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.serves(ours...)
	})
}

// The status has not changed since the backup, so only the lists' resource versions reveal the
// restore.
func TestAListOfOldTellsOfARestoredHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, "")
		defer w.stop()
		w.opened()
		w.list(f.all()...)
		settle(time.Second)
		w.lost()
		w.opened()
		w.version = 20
		w.list()
		settle(time.Second)
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.serves(ours...)
	})
}

func TestAReplacedHubFreezesWhatIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, "")
		defer w.stop()
		w.opened()
		w.list(f.all()...)
		settle(time.Second)
		first := w.hub.copy()
		w.lost()
		w.hub.replace("another")
		w.opened()
		settle(time.Second)
		w.isFrozen(v1alpha1.ReasonHubReplaced)
		if st := w.status(); st.HubUID != "another" {
			t.Errorf("hub %s", st.HubUID)
		}
		w.version = 10
		w.list()
		settle(time.Minute)
		w.serves(ours...)
		w.wantAgainst("shop", "192.0.2.1 web TCP/80")

		// The proxy is pointed back at its original hub.
		w.lost()
		w.hub.restore(first)
		w.hub.mu.Lock()
		w.hub.uid = "hub-uid"
		w.hub.mu.Unlock()
		w.opened()
		w.version = 1000
		settle(time.Second)
		w.list(f.all()...)
		settle(time.Second)
		if st := w.status(); len(st.AppliedResourceVersions) == 0 || w.condition().Status == metav1.ConditionTrue {
			t.Errorf("status = %+v, want it in sync with the original hub", st)
		}
		w.serves(ours...)
		w.set(proxytest.WithPhase(f.webAt, v1alpha1.AddressReleasing))
		settle(time.Second)
		w.serves(ours[1:]...)
	})
}

func TestAnOwnProxyThatWasDeletedUnseenFreezes(t *testing.T) {
	for name, seen := range map[string]bool{"seen": true, "unseen": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet()
				w := newWorld(t, "")
				defer w.stop()
				w.opened()
				w.list(f.all()...)
				settle(time.Second)
				if !seen {
					w.lost()
				}
				w.hub.mu.Lock()
				delete(w.hub.proxies, "edge-1")
				version := w.hub.next()
				w.hub.mu.Unlock()
				if seen {
					w.proxy.own.Deleted(version)
					settle(time.Second)
					w.lost()
				}
				w.opened()
				settle(time.Second)
				if !seen {
					w.isFrozen(v1alpha1.ReasonHubRestored)
				}
				w.list(f.all()...)
				settle(time.Second)
				w.serves(ours...)
				if seen {
					if c := w.condition(); c.Type != "" || len(w.status().AppliedResourceVersions) == 0 {
						t.Errorf("condition = %+v, applied versions = %+v; want versions and no condition", c, w.status().AppliedResourceVersions)
					}
				}
			})
		})
	}
}

func TestAHubThatDoesNotSayWhoItIsIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, "")
		defer w.stop()
		w.opened()
		w.list(f.all()...)
		settle(time.Second)
		w.hub.leave()
		w.lost()
		w.opened()
		for r := range watch.NumResources {
			w.proxy.inbox.Opened(r)
		}
		w.delete(f.webAt)
		settle(time.Hour)
		w.serves(ours...)
		w.hub.comeBack()
		settle(5 * time.Second)
		w.serves(ours[1:]...)
		if c := w.condition(); c.Type != "" {
			t.Errorf("condition %+v", c)
		}
	})
}

func TestAFencedProxyThaws(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := restored(t, t.TempDir(), f)
		defer w.stop()
		w.list(f.class_, f.shop)
		settle(time.Second)
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
		settle(time.Second)
		w.serves()
		if c := w.condition(); c.Status != metav1.ConditionFalse {
			t.Errorf("condition %+v", c)
		}
		w.fence(nil)
		w.set(proxytest.Tenant("shop", 1, 1))
		settle(time.Second)
		w.serves()
		if st := w.status(); st.Epoch != 1 || st.ThawedEpoch != 0 {
			t.Errorf("epoch = %d, resyncedEpoch = %d; want 1, 0", st.Epoch, st.ThawedEpoch)
		}
		w.set(f.web)
		w.set(f.webAt)
		settle(time.Second)
		w.serves(ours[0])
	})
}

// A new process detects the hub change from the identity in its checkpoint.
func TestAProcessThatStartsBeforeAChangedHubIsFrozen(t *testing.T) {
	for name, again := range map[string]bool{"restored while stopped": false, "frozen before": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet()
				dir := t.TempDir()
				w := newWorld(t, dir)
				w.opened()
				w.list(f.class_, f.shop)
				settle(time.Second)
				old := w.hub.copy()
				for _, o := range f.all() {
					w.set(o)
				}
				settle(5 * time.Second)
				if again {
					w.lost()
					w.hub.restore(old)
					w.opened()
					settle(time.Second)
					w.isFrozen(v1alpha1.ReasonHubRestored)
					w.stop()
				} else {
					w.stop()
					w.hub.restore(old)
				}
				w.restart(dir)
				defer func() { w.stop() }()
				w.version = 50
				w.opened()
				settle(time.Second)
				w.list(f.class_, f.shop)
				settle(time.Second)
				w.serves(ours...)
				w.isFrozen(v1alpha1.ReasonHubRestored)
				w.wantAgainst("shop", "192.0.2.1 web TCP/80")
				for _, o := range f.all() {
					w.set(o)
				}
				w.set(proxytest.Tenant("shop", 1, 1))
				w.set(proxytest.Tenant("lab", 1, 1))
				settle(time.Second)
				w.isThawed(1)
				w.serves(ours...)
				settle(time.Second)
				w.stop()

				// After the resync, another restart does not freeze.
				w.restart(dir)
				w.opened()
				settle(time.Second)
				w.list(append(f.all()[:8:8], proxytest.Tenant("shop", 1, 1), proxytest.Tenant("lab", 1, 1))...)
				settle(time.Second)
				w.serves(ours...)
				if st := w.status(); len(st.AppliedResourceVersions) == 0 || st.Epoch != 1 || st.ThawedEpoch != 1 || w.condition().Type != "" {
					t.Errorf("status %+v", st)
				}
			})
		})
	}
}

func TestAHubThatChangesAgainBeginsAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := restored(t, "", f)
		defer w.stop()
		w.list(f.class_, f.shop)
		settle(time.Second)
		second := w.hub.copy()
		w.set(f.webAt)
		w.set(f.apiAt)
		settle(time.Second)
		w.wantAgainst("ops", "192.0.2.3 own TCP/80")
		w.wantAgainst("shop")
		w.lost()
		w.hub.restore(second)
		w.opened()
		settle(time.Second)
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.list(f.class_, f.shop)
		settle(time.Second)
		w.wantAgainst("shop", "192.0.2.1 web TCP/80")
		w.serves(ours...)
	})
}

// A second restore may lose the agents' writes from the first recovery, so the proxy waits for a
// newer epoch. A process that starts frozen does the same, because it cannot rule out a second
// restore.
func TestAnEpochThatWasHeardWhileFrozenIsNotTakenForTheNext(t *testing.T) {
	for name, again := range map[string]bool{"changed again": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet()
				dir := t.TempDir()
				w := restored(t, dir, f)
				defer func() { w.stop() }()
				all := f.all()
				all[8], all[9] = proxytest.Tenant("shop", 1, 1), proxytest.Tenant("lab", 1, 0)
				w.list(all...)
				settle(time.Second)
				if st := w.status(); !slices.Equal(st.Held, []string{"lab"}) {
					t.Fatalf("status = %+v, want only lab unconfirmed", st)
				}
				second := w.hub.copy()
				moved := f.webNodes.DeepCopyObject().(*v1alpha1.TargetGroup)
				moved.Generation, moved.Spec.Targets[0].Addresses = 2, []string{"10.0.0.2"}
				w.set(moved)
				settle(5 * time.Second)
				w.members("10.0.0.2")
				if again {
					w.stop()
					w.hub.restore(second)
					w.restart(dir)
				} else {
					w.lost()
					w.hub.restore(second)
				}
				w.version = 90
				w.opened()
				settle(time.Second)
				w.list(all...)
				settle(time.Minute)
				w.members("10.0.0.2")
				if st := w.status(); !slices.Equal(st.Held, []string{"lab", "shop"}) || st.Epoch != 1 {
					t.Fatalf("status = %+v, want lab and shop unconfirmed in epoch 1", st)
				}
				w.set(proxytest.Tenant("shop", 2, 2))
				w.set(proxytest.Tenant("lab", 2, 2))
				settle(time.Second)
				w.members("10.0.0.1")
				w.isThawed(2)
			})
		})
	}
}

// If the Proxy was deleted while its process was stopped, its addresses may have been reallocated,
// so it drops those. A process that kept running keeps claiming them.
func TestWhoComesBackWithoutItsProxyLeavesToOthersWhatIsTheirs(t *testing.T) {
	for name, ran := range map[string]bool{"stopped": false, "stopped twice": false, "ran": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet()
				dir := t.TempDir()
				w := newWorld(t, dir)
				defer func() { w.stop() }()
				w.opened()
				w.list(f.all()...)
				settle(5 * time.Second)
				if ran {
					w.lost()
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
				w.opened()
				settle(time.Second)
				if name == "stopped twice" {
					w.stop()
					w.restart(dir)
					synctest.Wait()
					w.opened()
					settle(time.Second)
				}
				rival, rivalAt := proxytest.LoadBalancer("rival", "web", f.webAt.Name)
				w.list(rival, rivalAt, f.ownAt, f.class_, f.shop)
				settle(time.Second)
				w.isFrozen(v1alpha1.ReasonHubRestored)
				w.wantAgainst("lab", "192.0.2.2 api TCP/80")
				if ran {
					w.wantAgainst("shop", "192.0.2.1 web TCP/80")
					w.serves(ours...)
					return
				}
				w.wantAgainst("shop")
				w.serves(ours[1:]...)
				w.set(f.apiAt)
				settle(time.Second)
				w.serves(ours...)
				w.dp.mu.Lock()
				defer w.dp.mu.Unlock()
				if s := w.dp.program.Tenants["rival"]; s == nil || len(s.Frontends) != 1 {
					t.Errorf("rival is not served: %+v", w.dp.program.Tenants)
				}
			})
		})
	}
}

// A renewed Lease makes the manager trust the status, so the status must show HubChanged first.
func TestHubChangedIsSaidBeforeTheLeaseIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, "")
		defer w.stop()
		w.opened()
		w.list(f.class_, f.shop)
		settle(time.Second)
		old := w.hub.copy()
		for _, o := range f.all() {
			w.set(o)
		}
		settle(15 * time.Second)
		w.hub.fail(0.3)
		w.lost()
		w.hub.restore(old)
		w.opened()
		renewed := func() bool {
			w.hub.mu.Lock()
			defer w.hub.mu.Unlock()
			k := watch.Key{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}
			return w.hub.leases[k].ResourceVersion != old.leases[k].ResourceVersion
		}
		for range 30_000 {
			settle(time.Millisecond)
			if renewed() {
				break
			}
		}
		if !renewed() || w.condition().Status != metav1.ConditionTrue {
			t.Errorf("renewed: %v; condition %+v", renewed(), w.condition())
		}
	})
}

func TestANextProcessTakesOverWhatIsFrozen(t *testing.T) {
	s := newSite(t)
	first := s.start(nil)
	s.writes(first)
	s.hub.replace("another")
	for r := range watch.NumResources + 1 {
		first.inbox.Lost(r)
	}
	s.frozen(first)
	next := s.startBlind(nil)
	s.frozen(next)
	for r := range watch.NumResources {
		next.inbox.Replace(r, nil, "5")
	}
	s.until("the new process reports its address claims", func() bool {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		r := s.hub.reports[watch.Key{Namespace: "red", Name: "edge-1"}]
		return r != nil && r.Boot == next.boot && len(r.Serves) == 1 && r.Serves[0].LoadBalancer == "web" && len(r.Serves[0].Ports) == 2
	})
	if err := s.answers(); err != nil {
		t.Error(err)
	}
	if err := <-first.ended; err != nil {
		t.Error(err)
	}
	if err := s.answers(); err != nil {
		t.Error(err)
	}
}

func TestAHubInDoubtHearsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, t.TempDir())
		defer w.stop()
		w.opened()
		w.list(f.class_, f.shop)
		settle(time.Minute)
		w.hub.mu.Lock()
		w.hub.nameless = true
		before := w.hub.version
		w.hub.mu.Unlock()
		w.lost()
		w.opened()
		for _, o := range f.all() {
			w.set(o) // These watches were verified when they opened.
		}
		settle(10 * time.Minute)
		w.serves(ours...)
		w.hub.mu.Lock()
		if n := w.hub.version - before; n > 0 {
			t.Errorf("got %d writes, want 0", n)
		}
		w.hub.nameless = false
		w.hub.mu.Unlock()
		settle(5 * time.Second)
		if st := w.status(); st.Frontends != 3 || w.condition().Type != "" {
			t.Errorf("status %+v", st)
		}
	})
}

// The response to a status update can arrive after the hub has changed.
func TestALateAnswerDoesNotCountInAnotherHub(t *testing.T) {
	in := watch.NewInbox(func(watch.Resource, string) {})
	in.RecordWrite(0, "one", "px", 5)
	in.Lost(watch.SelfProxy)
	q, _ := in.BeginVerification()
	in.FinishVerification(q, watch.HubState{HubUID: "two"})
	in.RecordWrite(0, "one", "px", 6)
	in.Lost(watch.SelfProxy)
	q, _ = in.BeginVerification()
	in.FinishVerification(q, watch.HubState{HubUID: "two"})
	if era, _ := in.Generation(); era != 1 || in.Frozen() == nil || in.Identity().Seq != 5 {
		t.Errorf("generation = %d, frozen = %v, identity = %+v; want 1, non-nil, sequence 5", era, in.Frozen(), in.Identity())
	}
}

// While the Proxy's watch is connected, a read that returns NotFound may simply be ahead of the
// delete event.
func TestAReadIsEarlierThanTheWatch(t *testing.T) {
	in := watch.NewInbox(func(watch.Resource, string) {})
	in.RecordWrite(0, "one", "px", 5)
	in.Opened(watch.SelfProxy)
	q, _ := in.BeginVerification()
	in.FinishVerification(q, watch.HubState{HubUID: "one", Proxy: &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{UID: "px"}, Status: v1alpha1.ProxyStatus{Seq: 5}}})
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
