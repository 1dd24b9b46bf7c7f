package proxy

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

func TestServesCheckpointWhileHubIsUnreachable(t *testing.T) {
	l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	l2, a2 := proxytest.LoadBalancer("shop", "api", "192.0.2.2")
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		w.list(l, a, proxytest.Class())
		advance(100 * time.Millisecond)
		w.set(l2)
		w.set(a2)
		advance(100 * time.Millisecond)
		w.stop() // Stopping saves the second LoadBalancer to disk.
		if !w.dp.closed {
			t.Error("data plane was not closed")
		}
		w.hub.disconnect()
		w.restart(dir)
		defer func() { w.stop() }()
		advance(400 * time.Millisecond)
		w.expectListeners()
		advance(200 * time.Millisecond)
		w.expectListeners("192.0.2.1:80/TCP", "192.0.2.2:80/TCP")

		// The proxy serves its saved configuration until it has listed every kind from the hub.
		w.hub.reconnect()
		w.proxy.inbox.Replace(watch.LoadBalancers, []watch.Object{l2.DeepCopy()}, w.next())
		advance(5 * time.Second)
		w.expectListeners("192.0.2.1:80/TCP", "192.0.2.2:80/TCP")
		if st := w.status(); len(st.AppliedResourceVersions) != 0 || st.Phase != v1alpha1.ProxyStarting {
			t.Errorf("status = %+v, want Starting with no applied versions", st)
		}
		w.list(l2.DeepCopy(), a2.DeepCopy(), proxytest.Class())
		advance(time.Second)
		w.expectListeners("192.0.2.2:80/TCP")
		g, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1")
		if err != nil || len(g.Objects[watch.LoadBalancers]) != 1 || g.HubUID != "hub-uid" || g.ProxyUID == "" || g.InstanceID != w.proxy.InstanceID() {
			t.Errorf("file %+v, %v", g, err)
		}
	})
}

func TestFenceRemovesCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(time.Second)
		w.hub.mu.Lock()
		px := w.hub.proxies["edge-1"].DeepCopy()
		px.Spec.Fenced = &v1alpha1.Fence{By: "me", Reason: "burnt"}
		w.hub.put(px)
		w.hub.mu.Unlock()
		advance(time.Second)
		if _, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("reading checkpoint after fencing: got %v, want ErrNotExist", err)
		}
	})
}

func TestUnwritableCheckpointBlocksAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "state")
		if err := os.WriteFile(dir, nil, 0o600); err != nil { // a file where the directory should be
			t.Fatal(err)
		}
		w := newFixture(t, dir)
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(10 * time.Second)
		w.expectListeners("192.0.2.1:80/TCP")
		if st := w.status(); len(st.AppliedResourceVersions) != 0 {
			t.Errorf("applied versions = %+v without a checkpoint, want none", st.AppliedResourceVersions)
		}
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		advance(5 * time.Second)
		if st := w.status(); st.Frontends != 1 {
			t.Errorf("status = %+v, want 1 frontend once the checkpoint is writable", st)
		}
	})
}

// A proxy that was taken out of service (spec.fenced) while stopped must not serve its saved
// configuration when it starts.
func TestFenceAppliesBeforeInitialSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(2 * time.Second)
		w.stop()

		w.hub.mu.Lock()
		px := w.hub.proxies["edge-1"].DeepCopy()
		px.Spec.Fenced = &v1alpha1.Fence{By: "me", Reason: "address was reallocated"}
		w.hub.put(px)
		w.hub.mu.Unlock()
		w.dp.config = nil
		w.start(dir)
		defer w.stop()
		advance(5 * time.Second)
		w.expectListeners()
		if _, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("reading checkpoint after fencing: got %v, want ErrNotExist", err)
		}
		w.list(l, a, proxytest.Class())
		advance(report.MaxStatusInterval) // The proxy may have just registered, and rate-limits its status updates.
		if st := w.status(); len(st.Conditions) != 1 || st.Conditions[0].Reason != report.ReasonFenced {
			t.Errorf("status = %+v after the initial sync, want Fenced", st)
		}
	})
}
