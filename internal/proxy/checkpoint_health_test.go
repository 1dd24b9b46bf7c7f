package proxy

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
)

func node1() v1alpha1.Target {
	return v1alpha1.Target{Name: "node-1", UID: "u-1", Addresses: []string{"10.0.0.1"}}
}

func (w *fixture) restartWithNewChecker(dir string) {
	w.checker = &fakeChecker{changed: make(chan struct{}, 1)}
	w.restart(dir)
}

func (w *fixture) expectHealth(address string, want lb.HealthStatus) {
	w.t.Helper()
	w.dp.mu.Lock()
	defer w.dp.mu.Unlock()
	for _, entries := range w.dp.config.Health {
		if got, ok := entries[netip.MustParseAddr(address)]; ok {
			if got != want {
				w.t.Errorf("%s is %v, want %v", address, got, want)
			}
			return
		}
	}
	if want != 0 {
		w.t.Errorf("%s has no health status, want %v", address, want)
	}
}

func TestUnhealthyStatusSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		tg := proxytest.TargetGroup("shop", node1())
		w.list(l, a, proxytest.Class(), tg)
		advance(time.Second)
		w.checker.setAll(lb.Unhealthy)
		advance(time.Second)
		w.expectHealth("10.0.0.1", lb.Unhealthy)
		w.stop()

		w.hub.disconnect()
		w.restartWithNewChecker(dir)
		advance(time.Second)
		w.expectListeners("192.0.2.1:80/TCP")
		w.expectHealth("10.0.0.1", lb.Unhealthy)
		w.checker.setAll(lb.Healthy)
		advance(time.Second)
		w.expectHealth("10.0.0.1", lb.Healthy)
		w.stop()

		w.restartWithNewChecker(dir)
		defer func() { w.stop() }()
		advance(time.Second)
		w.expectHealth("10.0.0.1", 0) // Healthy results are not saved.
	})
}

func TestSavedHealthExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node1()))
		advance(time.Second)
		w.checker.setAll(lb.Unhealthy)
		advance(time.Second)
		w.stop()
		w.hub.disconnect()
		w.restartWithNewChecker(dir)
		defer func() { w.stop() }()
		advance(inheritedHealthTTL + time.Second)
		w.checker.changed <- struct{}{} // Trigger a reconcile.
		advance(time.Second)
		w.expectHealth("10.0.0.1", 0)
	})
}

func TestHealthFileIsOptionalAndRemovedOnFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node1()))
		advance(time.Second)
		w.checker.setAll(lb.Unhealthy)
		advance(time.Second)
		w.stop()
		if err := os.WriteFile(checkpoint.HealthPath(dir, "edge-1"), []byte("[{"), 0o600); err != nil {
			t.Fatal(err)
		}
		w.hub.disconnect()
		w.restartWithNewChecker(dir)
		defer func() { w.stop() }()
		advance(time.Second)
		w.expectListeners("192.0.2.1:80/TCP")
		w.expectHealth("10.0.0.1", 0)

		w.hub.reconnect()
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node1()))
		w.hub.mu.Lock()
		px := w.hub.proxies["edge-1"].DeepCopy()
		px.Spec.Fenced = &v1alpha1.Fence{By: "me", Reason: "burnt"}
		w.hub.put(px)
		w.hub.mu.Unlock()
		advance(5 * time.Second)
		if _, err := checkpoint.ReadHealth(checkpoint.OS{}, dir, "edge-1"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("ReadHealth after fencing: got %v, want ErrNotExist", err)
		}
	})
}
