package proxy

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/translate"
)

// These tests check that a hub restore or replacement does not lift a fence prematurely.

// expectIdleFor fails the test if the proxy serves or claims any address during d.
func (w *world) servesNothingFor(d time.Duration) {
	w.t.Helper()
	for range d / time.Millisecond {
		settle(time.Millisecond)
		if got, _ := w.dp.served(); len(got) > 0 {
			w.t.Fatalf("listeners = %v, want none", got)
		}
		for _, ns := range []string{"shop", "lab", "ops"} {
			w.wantAgainst(ns)
		}
	}
}

func TestAFencedProxyServesNothingBeforeAReplacedHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, t.TempDir())
		defer w.stop()
		w.opened()
		w.list(f.all()...)
		settle(time.Second)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
		settle(time.Second)
		w.lost()
		w.hub.replace("another")
		w.opened()
		w.servesNothingFor(3 * time.Second)
		for r := range watch.NumResources {
			if r == watch.Addresses {
				continue
			}
			w.proxy.inbox.Replace(r, nil, w.next())
			w.servesNothingFor(100 * time.Millisecond)
		}
		w.proxy.inbox.Replace(watch.Addresses, nil, w.next())
		w.servesNothingFor(time.Second)
		// The new hub has no fence, so the proxy serves its objects.
		w.set(f.web)
		w.set(f.webAt)
		w.set(f.class_)
		settle(time.Second)
		w.serves(ours[0])
		if st := w.status(); st.HubUID != "another" || len(st.AppliedResourceVersions) == 0 {
			t.Errorf("status %+v", st)
		}
	})
}

func TestAFencedProxyServesNothingBeforeARestoredHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, t.TempDir())
		defer w.stop()
		w.opened()
		w.list(f.all()...)
		settle(time.Second)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
		settle(time.Second)
		old := w.hub.copy()
		w.fence(nil)
		settle(time.Second)
		w.serves(ours...)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale again"})
		settle(time.Second)
		w.lost()
		w.hub.restore(old)
		w.hub.mu.Lock()
		w.hub.readOnly = true
		w.hub.mu.Unlock()
		w.proxy.inbox.Lost(watch.SelfProxy)
		w.servesNothingFor(time.Second)
		// The lists arrive before the proxy can register.
		w.list(f.all()...)
		w.servesNothingFor(time.Second)
		w.hub.mu.Lock()
		w.hub.readOnly = false
		w.hub.mu.Unlock()
		w.servesNothingFor(3 * time.Second)
		if era, _ := w.proxy.inbox.Generation(); era != 1 {
			t.Errorf("watch generation = %d after the restore, want 1", era)
		}
		w.fence(nil)
		settle(time.Second)
		w.serves(ours...)
	})
}

// A fenced proxy claims no addresses, even if the new hub's lists arrive in the same update as the
// hub change.
func TestAFencedProxyDoesNotFreeze(t *testing.T) {
	f := newFleet()
	in := watch.NewInbox(func(watch.Resource, string) {})
	o := Options{Pool: "edge", NewBuilder: func() Builder { return translate.New(translate.Options{ProxyPool: "edge"}) }, Logger: slog.New(slog.DiscardHandler)}
	l := (&Proxy{o: o, inbox: in, own: watch.NewSelf(in)}).newLoop(nil, nil, coldStarted)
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
	l.takeIn(watch.SelfState{Known: true})
	l.fenced = &v1alpha1.Fence{By: "manager"}
	list("20", "two")
	list("20", "two")
	l.takeIn(watch.SelfState{Known: true})
	if s := l.picture.Frozen(); s != nil || !l.picture.InSync() || len(l.builder.Program().Listeners) > 0 {
		t.Errorf("frozen = %+v, out of sync = %v, listeners = %d; want nil, false, 0", s, !l.picture.InSync(), len(l.builder.Program().Listeners))
	}
}

func TestAHubInDoubtLiftsNoFence(t *testing.T) {
	for name, says := range map[string]func(own *watch.Self){
		"Proxy is missing": func(own *watch.Self) {
			if err := own.ProxyStore(0).Replace(nil, "9000"); err != nil {
				panic(err)
			}
		},
		"Proxy is not fenced": func(own *watch.Self) {
			px := &v1alpha1.Proxy{}
			px.Name, px.ResourceVersion = "edge-1", "9000"
			if err := own.ProxyStore(0).Replace([]any{px}, "9000"); err != nil {
				panic(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet()
				w := newWorld(t, t.TempDir())
				defer w.stop()
				w.opened()
				w.list(f.all()...)
				settle(time.Second)
				w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
				settle(time.Second)
				w.hub.mu.Lock()
				w.hub.nameless = true
				w.hub.mu.Unlock()
				says(w.proxy.own)
				w.servesNothingFor(time.Second)
				w.hub.mu.Lock()
				w.hub.nameless = false
				w.hub.mu.Unlock()
				w.fence(nil)
				settle(5 * time.Second)
				w.serves(ours...)
			})
		})
	}
}

// The proxy remembers a fence even if Apply kept failing until after the hub changed.
func TestAFenceThatWasNotAppliedIsNotForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w := newWorld(t, t.TempDir())
		defer w.stop()
		w.opened()
		w.list(f.all()...)
		settle(time.Second)
		w.dp.fail(1)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
		settle(time.Second)
		w.serves(ours...)
		w.lost()
		w.hub.replace("another")
		w.opened()
		settle(time.Second)
		for r := range watch.NumResources {
			w.proxy.inbox.Replace(r, nil, w.next())
		}
		settle(time.Second)
		w.dp.fail(0)
		settle(10 * time.Second)
		w.servesNothingFor(time.Second)
	})
}
