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

// startWithFullDisk returns a proxy that serves f and cannot write its checkpoint, a hub backup
// from before f existed, and a function that frees the disk.
func fullDisk(t *testing.T, dir string, f fleetOf) (w *world, old fakeCopy, back func()) {
	t.Helper()
	w = newWorld(t, dir)
	w.opened()
	w.list(f.class_, f.shop)
	settle(time.Second)
	old = w.hub.copy()
	for _, o := range f.all() {
		w.set(o)
	}
	settle(5 * time.Second)
	w.stop()
	back = noRoom(t, dir)
	w.restart(dir)
	w.opened()
	w.list(f.all()...)
	settle(5 * time.Second)
	w.serves(ours...)
	return w, old, back
}

// holdsLease reports whether the current process has written the Lease.
func (w *world) renewed() bool {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	l := w.hub.leases[watch.Key{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}]
	return l != nil && l.Annotations[v1alpha1.AnnotationBoot] == w.proxy.Boot()
}

// With a full disk, the proxy still reports its addresses to a changed hub, and stays frozen across
// a restart.
func TestAProxyWithAFullDiskSaysThatItsHubHasChanged(t *testing.T) {
	for reason, change := range map[string]func(h *fakeHub, old fakeCopy){
		v1alpha1.ReasonHubRestored: (*fakeHub).restore,
		v1alpha1.ReasonHubReplaced: func(h *fakeHub, _ fakeCopy) { h.replace("another") },
	} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet()
				dir := t.TempDir()
				w, old, back := fullDisk(t, dir, f)
				defer func() { w.stop() }()
				w.lost()
				change(w.hub, old)
				frozen := func() {
					t.Helper()
					w.version = 50
					w.opened()
					settle(time.Second)
					w.list(f.class_, f.shop)
					settle(15 * time.Second)
					w.serves(ours...)
					w.isFrozen(reason)
					w.wantAgainst("shop", "192.0.2.1 web TCP/80")
					w.wantAgainst("lab", "192.0.2.2 api TCP/80")
					if c := w.ready(); c.Reason != report.ReasonCheckpointWriteFailed || !strings.Contains(c.Message, "serving its last known configuration") {
						t.Errorf("condition %+v", c)
					}
					if !w.renewed() {
						t.Error("the Lease is not renewed")
					}
					before := w.statuses()
					settle(time.Minute)
					if n := w.statuses() - before; n > 0 {
						t.Errorf("got %d status writes in an idle minute, want 0", n)
					}
				}
				frozen()
				w.stop()
				w.restart(dir)
				frozen()

				back()
				for _, o := range f.all() {
					w.set(o)
				}
				w.set(proxytest.Tenant("shop", 1, 1))
				w.set(proxytest.Tenant("lab", 1, 1))
				settle(5 * time.Second)
				w.isThawed(1)
				w.serves(ours...)
				if g, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); err != nil || g.Hub.Frozen != "" || g.Hub.HubUID != w.hub.uid {
					t.Errorf("got error %v and identity %+v, want the current hub", err, g.Hub)
				}
			})
		})
	}
}

// The checkpoint is missing a deletion, so the next process must not claim an address that was
// reallocated.
func TestANextProcessLeavesToOthersWhatItsFileLacksTheEndOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		dir := t.TempDir()
		w, old, _ := fullDisk(t, dir, f)
		defer func() { w.stop() }()
		w.delete(f.web)
		w.delete(f.webAt)
		settle(time.Second)
		w.serves(ours[1:]...)
		w.lost()
		w.hub.restore(old)
		w.version = 50
		w.opened()
		settle(time.Second)
		w.stop()
		w.restart(dir)
		w.opened()
		rival, rivalAt := proxytest.LoadBalancer("rival", "web", f.webAt.Name)
		w.list(rival, rivalAt, f.class_, f.shop)
		settle(5 * time.Second)
		w.isFrozen(v1alpha1.ReasonHubRestored)
		w.wantAgainst("shop")
		w.serves(ours[1:]...)
	})
}

// Finishing the resync would acknowledge changes, which requires a writable checkpoint.
func TestAFullDiskHoldsUpWhatWouldBeProvenOfAChangedHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		dir := t.TempDir()
		w, _, back := fullDisk(t, dir, f)
		defer func() { w.stop() }()
		w.lost()
		w.hub.replace("another")
		w.version = 50
		w.opened()
		settle(time.Second)
		w.list(f.all()...)
		settle(5 * time.Second)
		w.isFrozen(v1alpha1.ReasonHubReplaced)
		w.set(proxytest.Tenant("shop", 1, 1))
		w.set(proxytest.Tenant("lab", 1, 1))
		settle(5 * time.Second)
		w.isFrozen(v1alpha1.ReasonHubReplaced)
		if g, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); err != nil || g.Hub.Frozen != v1alpha1.ReasonHubReplaced {
			t.Errorf("got error %v and identity %+v, want it frozen", err, g.Hub)
		}
		back()
		settle(5 * time.Second)
		w.isThawed(1)
	})
}

// Writing to a changed hub before the change is on disk would hide the change from the next
// process.
func TestAHubThatChangesHearsNothingBeforeTheMarkSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		dir := t.TempDir()
		w, _, back := fullDisk(t, dir, f)
		defer func() { w.stop() }()
		if err := os.Remove(checkpoint.MarkerPath(dir, "edge-1")); err != nil {
			t.Fatal(err)
		}
		w.lost()
		w.hub.replace("another")
		w.opened()
		settle(15 * time.Second)
		w.serves(ours...)
		if st := w.status(); st.Boot != "" || w.renewed() {
			t.Errorf("status %+v, lease renewed: %v", st, w.renewed())
		}
		back()
		settle(15 * time.Second)
		w.isFrozen(v1alpha1.ReasonHubReplaced)
		if !w.renewed() {
			t.Error("the Lease is not renewed")
		}
	})
}

// Back on its original hub, the proxy registers but acknowledges nothing.
func TestAProxyWithAFullDiskComesBackToItsFirstHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		w, _, back := fullDisk(t, t.TempDir(), f)
		defer func() { w.stop() }()
		first := w.hub.copy()
		w.lost()
		w.hub.replace("another")
		w.opened()
		settle(5 * time.Second)
		w.lost()
		w.hub.restore(first)
		w.hub.mu.Lock()
		w.hub.uid = "hub-uid"
		w.hub.mu.Unlock()
		seq := w.status().Seq
		w.opened()
		settle(time.Second)
		w.list(f.all()...)
		settle(15 * time.Second)
		if st, c := w.status(), w.ready(); st.Seq <= seq || len(st.AppliedResourceVersions) != 0 || c.Reason != report.ReasonCheckpointWriteFailed || w.condition().Status == "True" || !w.renewed() {
			t.Errorf("status %+v, lease renewed: %v", st, w.renewed())
		}
		back()
		settle(5 * time.Second)
		if st, c := w.status(), w.ready(); c.Reason != report.ReasonServing || len(st.AppliedResourceVersions) == 0 {
			t.Errorf("condition = %+v, applied versions = %+v; want Serving with versions", c, st.AppliedResourceVersions)
		}
	})
}
