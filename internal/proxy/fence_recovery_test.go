package proxy

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"github.com/prometheus/client_golang/prometheus"
)

// These tests check that a proxy that is out of service (spec.fenced) does not resume serving its
// old addresses when the hub is restored or replaced.

// expectIdleFor fails the test if the proxy serves an address, or reports that it does, during d.
func (w *fixture) expectIdleFor(d time.Duration) {
	w.t.Helper()
	for range d / time.Millisecond {
		advance(time.Millisecond)
		if got, _ := w.dp.served(); len(got) > 0 {
			w.t.Fatalf("listeners = %v, want none", got)
		}
		for _, ns := range []string{"shop", "lab", "ops"} {
			w.expectClaims(ns)
		}
	}
}

func TestFenceSurvivesHubReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, t.TempDir())
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(time.Second)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
		advance(time.Second)
		w.breakWatches()
		w.hub.replace("another")
		w.openProxyWatch()
		w.expectIdleFor(3 * time.Second)
		for r := range watch.NumResources {
			if r == watch.Addresses {
				continue
			}
			w.proxy.inbox.Replace(r, nil, w.next())
			w.expectIdleFor(100 * time.Millisecond)
		}
		w.proxy.inbox.Replace(watch.Addresses, nil, w.next())
		w.expectIdleFor(time.Second)
		// spec.fenced is not set in the new hub, so the proxy serves that hub's LoadBalancers.
		w.set(f.web)
		w.set(f.webAddr)
		w.set(f.class)
		advance(time.Second)
		w.expectListeners(allSockets[0])
		if st := w.status(); st.HubUID != "another" || len(st.AppliedResourceVersions) == 0 {
			t.Errorf("status %+v", st)
		}
	})
}

func TestFenceSurvivesHubRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, t.TempDir())
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(time.Second)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
		advance(time.Second)
		old := w.hub.backup()
		w.fence(nil)
		advance(time.Second)
		w.expectListeners(allSockets...)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale again"})
		advance(time.Second)
		w.breakWatches()
		w.hub.restore(old)
		w.hub.mu.Lock()
		w.hub.readOnly = true
		w.hub.mu.Unlock()
		w.proxy.inbox.Lost(watch.SelfProxy)
		w.expectIdleFor(time.Second)
		// The proxy receives the restored hub's objects while it still cannot write its status.
		w.list(f.all()...)
		w.expectIdleFor(time.Second)
		w.hub.mu.Lock()
		w.hub.readOnly = false
		w.hub.mu.Unlock()
		w.expectIdleFor(3 * time.Second)
		if generation, _ := w.proxy.inbox.Generation(); generation != 1 {
			t.Errorf("watch generation = %d after the restore, want 1", generation)
		}
		w.fence(nil)
		advance(time.Second)
		w.expectListeners(allSockets...)
	})
}

// A proxy that is out of service (spec.fenced) has no traffic to protect, so it accepts a
// replacement hub's objects immediately.
func TestFencedProxyDoesNotFreeze(t *testing.T) {
	f := newTestObjects()
	in := watch.NewInbox(func(watch.Resource, string) {})
	o := Options{Pool: "edge", NewBuilder: func() Builder { return translate.New(translate.Options{ProxyPool: "edge"}) }, Logger: slog.New(slog.DiscardHandler)}
	o.Metrics = NewMetrics(prometheus.NewRegistry())
	l := (&Proxy{o: o, inbox: in, self: watch.NewSelf(in)}).newLoop(nil, nil)
	in.RecordWrite(0, "one", "", 5)
	list := func(version, hub string, objects ...watch.Object) {
		for r := range watch.NumResources {
			var all []watch.Object
			for _, x := range objects {
				if watch.ResourceOf(x) == r {
					all = append(all, x)
				}
			}
			in.Replace(r, all, version)
		}
		q, _ := in.BeginVerification()
		in.FinishVerification(q, watch.HubState{HubUID: hub, Proxy: &v1alpha1.Proxy{}})
	}
	list("10", "one", f.all()...)
	l.processInbox(watch.SelfState{Known: true})
	l.fence.enforced = &v1alpha1.Fence{By: "manager"}
	list("20", "two")
	list("20", "two")
	l.processInbox(watch.SelfState{Known: true})
	if s := l.store.Frozen(); s != nil || !l.store.InSync() || len(l.configs.hub.Config().Listeners) > 0 {
		t.Errorf("frozen = %+v, out of sync = %v, listeners = %d; want nil, false, 0", s, !l.store.InSync(), len(l.configs.hub.Config().Listeners))
	}
}

func TestUnverifiedHubCannotLiftFence(t *testing.T) {
	for name, message := range map[string]func(self *watch.Self){
		"Proxy is missing": func(self *watch.Self) {
			if err := self.ProxyStore(0).Replace(nil, "9000"); err != nil {
				panic(err)
			}
		},
		"Proxy is not fenced": func(self *watch.Self) {
			px := &v1alpha1.Proxy{}
			px.Name, px.ResourceVersion = "edge-1", "9000"
			if err := self.ProxyStore(0).Replace([]any{px}, "9000"); err != nil {
				panic(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestObjects()
				w := newFixture(t, t.TempDir())
				defer w.stop()
				w.openProxyWatch()
				w.list(f.all()...)
				advance(time.Second)
				w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
				advance(time.Second)
				w.hub.mu.Lock()
				w.hub.forbidUID = true
				w.hub.mu.Unlock()
				message(w.proxy.self)
				w.expectIdleFor(time.Second)
				w.hub.mu.Lock()
				w.hub.forbidUID = false
				w.hub.mu.Unlock()
				w.fence(nil)
				advance(5 * time.Second)
				w.expectListeners(allSockets...)
			})
		})
	}
}

// A proxy is fenced (spec.fenced), but its data plane fails to remove the frontends at first. The
// proxy must retry and stop serving, even if the hub has been replaced in the meantime.
func TestUnappliedFenceSurvivesHubChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, t.TempDir())
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(time.Second)
		w.dp.fail(1)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
		advance(time.Second)
		w.expectListeners(allSockets...)
		w.breakWatches()
		w.hub.replace("another")
		w.openProxyWatch()
		advance(time.Second)
		for r := range watch.NumResources {
			w.proxy.inbox.Replace(r, nil, w.next())
		}
		advance(time.Second)
		w.dp.fail(0)
		advance(10 * time.Second)
		w.expectIdleFor(time.Second)
	})
}
