package proxy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestStatusUpdatesBackOffUnderChurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		advance(2 * time.Second)
		one := func(i int) {
			l, a := proxytest.LoadBalancer("shop", fmt.Sprint("web", i), fmt.Sprint("192.0.2.", i))
			w.set(l)
			w.set(a)
		}
		atOnce := func(i int) {
			before := w.statuses()
			one(i)
			advance(time.Millisecond)
			if w.statuses() != before+1 || w.status().AppliedResourceVersions[proxystate.Addresses] != fmt.Sprint(w.version) {
				t.Errorf("got %d writes and applied versions %+v, want one immediate write", w.statuses()-before, w.status().AppliedResourceVersions)
			}
		}
		atOnce(1)
		before := w.statuses()
		for i := range 200 {
			one(2 + i)
			advance(10 * time.Millisecond)
		}
		// The interval between status writes doubles from 50 ms up to a limit of 500 ms.
		if n := w.statuses() - before; n < 5 || n > 7 {
			t.Errorf("got %d status writes in two seconds, want 5 to 7", n)
		}
		advance(report.MaxStatusInterval)
		if got := w.status().AppliedResourceVersions[proxystate.Addresses]; got != fmt.Sprint(w.version) {
			t.Errorf("final applied version = %s, want %d", got, w.version)
		}
		advance(2 * time.Second)
		atOnce(210)
		advance(200 * time.Millisecond)
		atOnce(211)
	})
}

func TestIdleProxyWritesOnlyLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, t.TempDir())
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(10 * time.Second)
		w.hub.mu.Lock()
		before := w.hub.version
		w.hub.mu.Unlock()
		advance(10 * time.Minute)
		w.hub.mu.Lock()
		defer w.hub.mu.Unlock()
		if n := w.hub.version - before; n != 60 {
			t.Errorf("got %d writes in ten idle minutes, want 60 renewals", n)
		}
	})
}

func TestDuplicateNameIsReportedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		advance(time.Second)
		// Simulate a second process with the same proxy name that keeps writing its own instance ID to
		// the Proxy.
		writes := w.statuses()
		for range 60 {
			w.hub.mu.Lock()
			px := w.hub.proxies["edge-1"].DeepCopy()
			if px.Status.InstanceID == w.proxy.InstanceID() {
				px.Status.InstanceID = "other"
				w.hub.put(px)
			}
			w.hub.mu.Unlock()
			advance(time.Second)
		}
		if n := w.statuses() - writes; n > 4 {
			t.Errorf("got %d status writes in a minute, want at most 4", n)
		}
		advance(time.Minute)
		st := w.status()
		if st.InstanceID != w.proxy.InstanceID() || st.Conditions[0].Reason != report.ReasonDuplicateName {
			t.Errorf("status = %+v, want this instance ID and reason %s", st, report.ReasonDuplicateName)
		}
		advance(5 * time.Minute)
		if st := w.status(); st.Conditions[0].Reason != report.ReasonServing {
			t.Errorf("condition = %+v after the duplicate stopped, want Serving", st.Conditions[0])
		}
	})
}

func TestDeletedProxyRegistersAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(time.Second)
		w.hub.mu.Lock()
		delete(w.hub.proxies, "edge-1")
		w.hub.self.Deleted(w.hub.next())
		w.hub.mu.Unlock()
		advance(time.Second)
		if st := w.status(); st.InstanceID != w.proxy.InstanceID() || st.Phase != v1alpha1.ProxyServing || st.Frontends != 1 {
			t.Errorf("status %+v", st)
		}
		w.expectListeners("192.0.2.1:80/TCP")
	})
}

func TestStatusCatchesUpAfterHubOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		advance(time.Second)
		w.hub.disconnect()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.set(l)
		w.set(a)
		advance(time.Minute)
		w.expectListeners("192.0.2.1:80/TCP")
		w.hub.reconnect()
		advance(2 * time.Second)
		if st := w.status(); st.Frontends != 1 || st.AppliedResourceVersions[proxystate.Addresses] != fmt.Sprint(w.version) {
			t.Errorf("two seconds after the hub came back: %+v", st)
		}
	})
}

func TestCheckpointFailureIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blocker := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(blocker, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		f := newTestObjects()
		w := newFixture(t, filepath.Join(blocker, "state"))
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(5 * time.Second)
		w.expectListeners(allSockets...)
		ready := func() metav1.Condition {
			return *meta.FindStatusCondition(w.status().Conditions, v1alpha1.ConditionReady)
		}
		if st, c := w.status(), ready(); c.Status != metav1.ConditionFalse || c.Reason != report.ReasonCheckpointWriteFailed || !strings.Contains(c.Message, "not a directory") || len(st.AppliedResourceVersions) != 0 {
			t.Errorf("condition = %+v, applied versions = %+v; want CheckpointWriteFailed and no versions", c, st.AppliedResourceVersions)
		}
		before := w.statuses()
		advance(time.Minute)
		if n := w.statuses() - before; n > 0 {
			t.Errorf("got %d more status writes, want 0", n)
		}
		if err := os.Remove(blocker); err != nil {
			t.Fatal(err)
		}
		advance(5 * time.Second)
		if st, c := w.status(), ready(); c.Reason != report.ReasonServing || len(st.AppliedResourceVersions) == 0 {
			t.Errorf("condition = %+v, applied versions = %+v; want Serving with versions", c, st.AppliedResourceVersions)
		}
	})
}

// simulateFullDisk makes checkpoint rewrites fail until the returned function is called.
func simulateFullDisk(t *testing.T, dir string) (undo func()) {
	t.Helper()
	blocker := filepath.Join(dir, "edge-1.checkpoint.new")
	if err := os.Mkdir(blocker, 0o700); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(blocker); err != nil {
			t.Fatal(err)
		}
	}
}

func (w *fixture) ready() metav1.Condition {
	st := w.status()
	if c := meta.FindStatusCondition(st.Conditions, v1alpha1.ConditionReady); c != nil {
		return *c
	}
	return metav1.Condition{}
}

// On a full disk, the proxy registers with the hub and reports the checkpoint error before it first
// configures the data plane.
func TestStartsWithFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		dir := t.TempDir()
		w := newFixture(t, dir)
		w.openProxyWatch()
		w.list(f.all()...)
		advance(5 * time.Second)
		w.stop()
		undo := simulateFullDisk(t, dir)
		w.restart(dir)
		defer func() { w.stop() }()
		w.openProxyWatch()
		advance(initialSyncTimeout / 2)
		if c := w.ready(); c.Reason != report.ReasonCheckpointWriteFailed || !strings.Contains(c.Message, "has not applied a configuration yet") {
			t.Errorf("condition %+v", c)
		}
		w.list(f.all()...)
		advance(5 * time.Second)
		w.expectListeners(allSockets...)
		undo()
		advance(5 * time.Second)
		if st, c := w.status(), w.ready(); c.Reason != report.ReasonServing || len(st.AppliedResourceVersions) == 0 {
			t.Errorf("condition = %+v, applied versions = %+v; want Serving with versions", c, st.AppliedResourceVersions)
		}
	})
}
