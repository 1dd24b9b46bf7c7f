package proxy

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// startWithFullDisk starts a proxy that serves the objects in f and cannot write its checkpoint
// file. It also returns a hub backup without those objects, and a function that frees disk space.
func startWithFullDisk(t *testing.T, dir string, f testObjects) (w *fixture, old hubBackup, undo func()) {
	t.Helper()
	w = newFixture(t, dir)
	w.openProxyWatch()
	w.list(f.class, f.shop)
	advance(time.Second)
	old = w.hub.backup()
	for _, o := range f.all() {
		w.set(o)
	}
	advance(5 * time.Second)
	w.stop()
	undo = simulateFullDisk(t, dir)
	w.restart(dir)
	w.openProxyWatch()
	w.list(f.all()...)
	advance(5 * time.Second)
	w.expectListeners(allSockets...)
	return w, old, undo
}

func (w *fixture) holdsLease() bool {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	l := w.hub.leases[watch.Key{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}]
	return l != nil && l.Annotations[v1alpha1.AnnotationInstanceID] == w.proxy.InstanceID()
}

// With a full disk, the proxy still tells a restored or replaced hub which addresses it serves, and
// keeps serving them across a restart.
func TestFullDiskReportsHubChange(t *testing.T) {
	for reason, change := range map[string]func(h *fakeHub, old hubBackup){
		v1alpha1.ReasonHubRestored: (*fakeHub).restore,
		v1alpha1.ReasonHubReplaced: func(h *fakeHub, _ hubBackup) { h.replace("another") },
	} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestObjects()
				dir := t.TempDir()
				w, old, undo := startWithFullDisk(t, dir, f)
				defer func() { w.stop() }()
				w.breakWatches()
				change(w.hub, old)
				frozen := func() {
					t.Helper()
					w.version = 50
					w.openProxyWatch()
					advance(time.Second)
					w.list(f.class, f.shop)
					advance(15 * time.Second)
					w.expectListeners(allSockets...)
					w.expectFrozen(reason)
					w.expectClaims("shop", "192.0.2.1 web TCP/80")
					w.expectClaims("lab", "192.0.2.2 api TCP/80")
					if c := w.ready(); c.Reason != report.ReasonCheckpointWriteFailed || !strings.Contains(c.Message, "serving its last known configuration") {
						t.Errorf("condition %+v", c)
					}
					if !w.holdsLease() {
						t.Error("the Lease is not renewed")
					}
					before := w.statuses()
					advance(time.Minute)
					if n := w.statuses() - before; n > 0 {
						t.Errorf("got %d status writes in an idle minute, want 0", n)
					}
				}
				frozen()
				w.stop()
				w.restart(dir)
				frozen()

				undo()
				for _, o := range f.all() {
					w.set(o)
				}
				w.set(proxytest.Tenant("shop", 1, 1))
				w.set(proxytest.Tenant("lab", 1, 1))
				advance(5 * time.Second)
				w.expectResynced(1)
				w.expectListeners(allSockets...)
				if g, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); err != nil || g.Hub.Frozen != "" || g.Hub.HubUID != w.hub.uid {
					t.Errorf("got error %v and identity %+v, want the current hub", err, g.Hub)
				}
			})
		})
	}
}

// The disk is full, so a deleted LoadBalancer stays in the proxy's checkpoint file. Its address is
// then reallocated. After a restart, the proxy must stop serving the deleted LoadBalancer.
func TestStaleCheckpointDropsReallocatedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		dir := t.TempDir()
		w, old, _ := startWithFullDisk(t, dir, f)
		defer func() { w.stop() }()
		w.delete(f.web)
		w.delete(f.webAddr)
		advance(time.Second)
		w.expectListeners(allSockets[1:]...)
		w.breakWatches()
		w.hub.restore(old)
		w.version = 50
		w.openProxyWatch()
		advance(time.Second)
		w.stop()
		w.restart(dir)
		w.openProxyWatch()
		rival, rivalAt := proxytest.LoadBalancer("rival", "web", f.webAddr.Name)
		w.list(rival, rivalAt, f.class, f.shop)
		advance(5 * time.Second)
		w.expectFrozen(v1alpha1.ReasonHubRestored)
		w.expectClaims("shop")
		w.expectListeners(allSockets[1:]...)
	})
}

// After the hub is replaced, the proxy cannot report that it has recovered until it can save the
// new state to disk.
func TestFullDiskBlocksResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		dir := t.TempDir()
		w, _, undo := startWithFullDisk(t, dir, f)
		defer func() { w.stop() }()
		w.breakWatches()
		w.hub.replace("another")
		w.version = 50
		w.openProxyWatch()
		advance(time.Second)
		w.list(f.all()...)
		advance(5 * time.Second)
		w.expectFrozen(v1alpha1.ReasonHubReplaced)
		w.set(proxytest.Tenant("shop", 1, 1))
		w.set(proxytest.Tenant("lab", 1, 1))
		advance(5 * time.Second)
		w.expectFrozen(v1alpha1.ReasonHubReplaced)
		if g, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); err != nil || g.Hub.Frozen != v1alpha1.ReasonHubReplaced {
			t.Errorf("got error %v and identity %+v, want it frozen", err, g.Hub)
		}
		undo()
		advance(5 * time.Second)
		w.expectResynced(1)
	})
}

// If the hub was replaced by another cluster, the proxy must record that on disk before it writes
// to the new hub. Otherwise, it might not notice the replacement after a restart.
func TestNoWritesToChangedHubWithoutMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		dir := t.TempDir()
		w, _, undo := startWithFullDisk(t, dir, f)
		defer func() { w.stop() }()
		if err := os.Remove(checkpoint.MarkerPath(dir, "edge-1")); err != nil {
			t.Fatal(err)
		}
		w.breakWatches()
		w.hub.replace("another")
		w.openProxyWatch()
		advance(15 * time.Second)
		w.expectListeners(allSockets...)
		if st := w.status(); st.InstanceID != "" || w.holdsLease() {
			t.Errorf("status %+v, lease renewed: %v", st, w.holdsLease())
		}
		undo()
		advance(15 * time.Second)
		w.expectFrozen(v1alpha1.ReasonHubReplaced)
		if !w.holdsLease() {
			t.Error("the Lease is not renewed")
		}
	})
}

func TestFullDiskReturnsToOriginalHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w, _, undo := startWithFullDisk(t, t.TempDir(), f)
		defer func() { w.stop() }()
		first := w.hub.backup()
		w.breakWatches()
		w.hub.replace("another")
		w.openProxyWatch()
		advance(5 * time.Second)
		w.breakWatches()
		w.hub.restore(first)
		w.hub.mu.Lock()
		w.hub.uid = "hub-uid"
		w.hub.mu.Unlock()
		seq := w.status().Sequence
		w.openProxyWatch()
		advance(time.Second)
		w.list(f.all()...)
		advance(15 * time.Second)
		if st, c := w.status(), w.ready(); st.Sequence <= seq || len(st.AppliedResourceVersions) != 0 || c.Reason != report.ReasonCheckpointWriteFailed || w.hubChanged().Status == "True" || !w.holdsLease() {
			t.Errorf("status %+v, lease renewed: %v", st, w.holdsLease())
		}
		undo()
		advance(5 * time.Second)
		if st, c := w.status(), w.ready(); c.Reason != report.ReasonServing || len(st.AppliedResourceVersions) == 0 {
			t.Errorf("condition = %+v, applied versions = %+v; want Serving with versions", c, st.AppliedResourceVersions)
		}
	})
}
