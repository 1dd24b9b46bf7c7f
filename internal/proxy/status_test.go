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
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestThroughIsWrittenAtOnceThenLessAndLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		settle(2 * time.Second)
		one := func(i int) {
			l, a := proxytest.LoadBalancer("shop", fmt.Sprint("web", i), fmt.Sprint("192.0.2.", i))
			w.set(l)
			w.set(a)
		}
		atOnce := func(i int) {
			before := w.statuses()
			one(i)
			settle(time.Millisecond)
			if w.statuses() != before+1 || w.status().AppliedResourceVersions[ack.Addresses] != fmt.Sprint(w.version) {
				t.Errorf("got %d writes and applied versions %+v, want one immediate write", w.statuses()-before, w.status().AppliedResourceVersions)
			}
		}
		atOnce(1)
		before := w.statuses()
		for i := range 200 {
			one(2 + i)
			settle(10 * time.Millisecond)
		}
		// Writes follow after 50, 100, 200 and 400 ms, and then every 500 ms.
		if n := w.statuses() - before; n < 5 || n > 7 {
			t.Errorf("got %d status writes in two seconds, want 5 to 7", n)
		}
		settle(report.MaxStatusInterval)
		if got := w.status().AppliedResourceVersions[ack.Addresses]; got != fmt.Sprint(w.version) {
			t.Errorf("final applied version = %s, want %d", got, w.version)
		}
		settle(2 * time.Second)
		atOnce(210)
		settle(200 * time.Millisecond)
		atOnce(211)
	})
}

func TestAtRestOnlyTheLeaseIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, t.TempDir())
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		settle(10 * time.Second)
		w.hub.mu.Lock()
		before := w.hub.version
		w.hub.mu.Unlock()
		settle(10 * time.Minute)
		w.hub.mu.Lock()
		defer w.hub.mu.Unlock()
		if n := w.hub.version - before; n != 60 {
			t.Errorf("got %d writes in ten idle minutes, want 60 renewals", n)
		}
	})
}

func TestTwoProcessesOfOneNameSayItAndDoNotFight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		settle(time.Second)
		// Simulate another process that overwrites the instance ID without any backoff.
		writes := w.statuses()
		for range 60 {
			w.hub.mu.Lock()
			px := w.hub.proxies["edge-1"].DeepCopy()
			if px.Status.Boot == w.proxy.Boot() {
				px.Status.Boot = "other"
				w.hub.put(px)
			}
			w.hub.mu.Unlock()
			settle(time.Second)
		}
		if n := w.statuses() - writes; n > 4 {
			t.Errorf("got %d status writes in a minute, want at most 4", n)
		}
		settle(time.Minute)
		st := w.status()
		if st.Boot != w.proxy.Boot() || st.Conditions[0].Reason != report.ReasonDuplicateName {
			t.Errorf("status = %+v, want this instance ID and reason %s", st, report.ReasonDuplicateName)
		}
		settle(5 * time.Minute)
		if st := w.status(); st.Conditions[0].Reason != report.ReasonServing {
			t.Errorf("condition = %+v after the duplicate stopped, want Serving", st.Conditions[0])
		}
	})
}

func TestADeletedProxyRegistersAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		w.opened()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		settle(time.Second)
		w.hub.mu.Lock()
		delete(w.hub.proxies, "edge-1")
		w.hub.own.Deleted(w.hub.next())
		w.hub.mu.Unlock()
		settle(time.Second)
		if st := w.status(); st.Boot != w.proxy.Boot() || st.Phase != v1alpha1.ProxyServing || st.Frontends != 1 {
			t.Errorf("status %+v", st)
		}
		w.serves("192.0.2.1:80/TCP")
	})
}

func TestHubAwayAndBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		settle(time.Second)
		w.hub.leave()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.set(l)
		w.set(a)
		settle(time.Minute)
		w.serves("192.0.2.1:80/TCP")
		w.hub.comeBack()
		settle(2 * time.Second)
		if st := w.status(); st.Frontends != 1 || st.AppliedResourceVersions[ack.Addresses] != fmt.Sprint(w.version) {
			t.Errorf("two seconds after the hub came back: %+v", st)
		}
	})
}

func TestAFileThatCannotBeWrittenIsSaid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inTheWay := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(inTheWay, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		f := newFleet()
		w := newWorld(t, filepath.Join(inTheWay, "state"))
		defer w.stop()
		w.opened()
		w.list(f.all()...)
		settle(5 * time.Second)
		w.serves(ours...)
		ready := func() metav1.Condition {
			return *meta.FindStatusCondition(w.status().Conditions, v1alpha1.ConditionReady)
		}
		if st, c := w.status(), ready(); c.Status != metav1.ConditionFalse || c.Reason != report.ReasonCheckpointWriteFailed || !strings.Contains(c.Message, "not a directory") || len(st.AppliedResourceVersions) != 0 {
			t.Errorf("condition = %+v, applied versions = %+v; want CheckpointWriteFailed and no versions", c, st.AppliedResourceVersions)
		}
		before := w.statuses()
		settle(time.Minute)
		if n := w.statuses() - before; n > 0 {
			t.Errorf("got %d more status writes, want 0", n)
		}
		if err := os.Remove(inTheWay); err != nil {
			t.Fatal(err)
		}
		settle(5 * time.Second)
		if st, c := w.status(), ready(); c.Reason != report.ReasonServing || len(st.AppliedResourceVersions) == 0 {
			t.Errorf("condition = %+v, applied versions = %+v; want Serving with versions", c, st.AppliedResourceVersions)
		}
	})
}

// simulateFullDisk makes checkpoint rewrites fail until the returned function is called.
func noRoom(t *testing.T, dir string) (back func()) {
	t.Helper()
	inTheWay := filepath.Join(dir, "edge-1.checkpoint.new")
	if err := os.Mkdir(inTheWay, 0o700); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(inTheWay); err != nil {
			t.Fatal(err)
		}
	}
}

// ready returns the Proxy's Ready condition.
func (w *world) ready() metav1.Condition {
	st := w.status()
	if c := meta.FindStatusCondition(st.Conditions, v1alpha1.ConditionReady); c != nil {
		return *c
	}
	return metav1.Condition{}
}

// The process registers, and reports the checkpoint error, before its first Apply.
func TestAProcessThatStartsWithAFullDiskRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet()
		dir := t.TempDir()
		w := newWorld(t, dir)
		w.opened()
		w.list(f.all()...)
		settle(5 * time.Second)
		w.stop()
		back := noRoom(t, dir)
		w.restart(dir)
		defer func() { w.stop() }()
		w.opened()
		settle(initialSyncTimeout / 2)
		if c := w.ready(); c.Reason != report.ReasonCheckpointWriteFailed || !strings.Contains(c.Message, "has not applied a configuration yet") {
			t.Errorf("condition %+v", c)
		}
		w.list(f.all()...)
		settle(5 * time.Second)
		w.serves(ours...)
		back()
		settle(5 * time.Second)
		if st, c := w.status(), w.ready(); c.Reason != report.ReasonServing || len(st.AppliedResourceVersions) == 0 {
			t.Errorf("condition = %+v, applied versions = %+v; want Serving with versions", c, st.AppliedResourceVersions)
		}
	})
}
