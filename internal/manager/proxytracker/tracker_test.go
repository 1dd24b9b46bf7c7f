package proxytracker

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func newTracker(lease func(context.Context, string) (*coordinationv1.Lease, error)) *Tracker {
	return New(Options{Logger: slog.New(slog.NewTextHandler(io.Discard, nil)), Now: time.Now, Lease: lease})
}

func proxyAt(reports, addresses string) *v1alpha1.Proxy {
	return &v1alpha1.Proxy{
		ObjectMeta: metav1.ObjectMeta{Name: "edge-1", UID: "u"}, Spec: v1alpha1.ProxySpec{Pool: "edge"},
		Status: v1alpha1.ProxyStatus{InstanceID: "b", Phase: v1alpha1.ProxyServing, ReportResourceVersion: reports, AppliedResourceVersions: v1alpha1.ResourceVersions{proxystate.Addresses: addresses}},
	}
}

func leaseOf(instanceID, applied string, at int64) *coordinationv1.Lease {
	t := metav1.NewMicroTime(time.Unix(at, 0))
	return &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Name: "edge-1", Annotations: map[string]string{v1alpha1.AnnotationInstanceID: instanceID, v1alpha1.AnnotationAppliedResourceVersions: applied}},
		Spec:       coordinationv1.LeaseSpec{RenewTime: &t},
	}
}

func reportAt(version, instanceID string, rejected ...string) *v1alpha1.ProxyReport {
	r := &v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "edge-1", ResourceVersion: version}, InstanceID: instanceID}
	for _, name := range rejected {
		r.Rejected = append(r.Rejected, v1alpha1.FrontendProblem{LoadBalancer: name})
	}
	return r
}

func onlyProxy(t *testing.T, f *Tracker) *proxystate.Proxy {
	t.Helper()
	all := f.Pool("edge")
	if len(all) != 1 {
		t.Fatalf("got %d proxies, want 1", len(all))
	}
	return all[0]
}

func TestReportsAreCompleteUpToTheVersionDelivered(t *testing.T) {
	f := newTracker(nil)
	store := reportStore{f}
	f.SetProxy(proxyAt("20", "5"))
	for _, step := range []struct {
		do      func() error
		settled bool
		reports int
	}{
		{func() error { return store.Replace(nil, "10") }, false, 0},
		{func() error { return store.Add(reportAt("15", "b")) }, false, 1},
		{func() error { return store.Bookmark("19") }, false, 1},
		{func() error { return store.Update(reportAt("20", "b")) }, true, 1},
		{func() error { return store.Delete(reportAt("25", "b")) }, true, 0},
		{func() error { return store.Add(reportAt("26", "older")) }, true, 0}, // A report from an earlier process of the proxy is ignored.
		{func() error { return store.Replace([]any{reportAt("30", "b")}, "31") }, true, 1},
	} {
		if err := step.do(); err != nil {
			t.Fatal(err)
		}
		if p := onlyProxy(t, f); p.ReportsCurrent != step.settled || len(p.Reports) != step.reports {
			t.Errorf("at version %d: got current = %v and %d reports, want %v and %d", f.reportVersion, p.ReportsCurrent, len(p.Reports), step.settled, step.reports)
		}
	}
}

// The Tracker must report a hub restore if a list of ProxyReports has a lower resource version than
// it has already seen.
func TestOlderReportListSignalsRollback(t *testing.T) {
	var rollbacks []string
	f := New(Options{Logger: slog.New(slog.DiscardHandler), Now: time.Now, OnRollback: func(_, before, now string) { rollbacks = append(rollbacks, before+" "+now) }})
	store := reportStore{f}
	for _, version := range []string{"10", "10", "100044"} {
		if err := store.Replace(nil, version); err != nil {
			t.Fatal(err)
		}
	}
	if len(rollbacks) > 0 {
		t.Errorf("got rollbacks %q, want none", rollbacks)
	}
	if err := store.Replace(nil, "59"); err != nil || len(rollbacks) != 1 || rollbacks[0] != "100044 59" {
		t.Errorf("got rollbacks %q, error %v, want one from 100044 to 59", rollbacks, err)
	}
}

func TestChangeListsAffectedObjects(t *testing.T) {
	f := newTracker(nil)
	store := reportStore{f}
	f.SetProxy(proxyAt("", "5"))
	if err := store.Add(reportAt("1", "b", "web", "api")); err != nil {
		t.Fatal(err)
	}
	f.change = newChange()
	if err := store.Update(reportAt("2", "b", "web", "db")); err != nil {
		t.Fatal(err)
	}
	c := f.change
	_, web := c.LoadBalancers[types.NamespacedName{Namespace: "prod", Name: "web"}]
	if len(c.LoadBalancers) != 2 || web || len(c.Pools) != 1 {
		t.Errorf("%+v", c)
	}
}

func TestNewInstanceMarksReportedObjectsChanged(t *testing.T) {
	f := newTracker(nil)
	next := proxyAt("", "5")
	next.Status.InstanceID = "c"
	for _, step := range []struct {
		name string
		do   func()
		want int
	}{
		{"report arrives before the Proxy", func() { f.SetProxy(proxyAt("", "5")) }, 1},
		{"same instance", func() { f.SetProxy(proxyAt("", "6")) }, 0},
		{"new instance invalidates the report", func() { f.SetProxy(next) }, 1},
		{"gone", func() { f.DeleteProxy(next) }, 1},
	} {
		if err := (reportStore{f}).Add(reportAt("1", "b", "web")); err != nil {
			t.Fatal(err)
		}
		f.change = newChange()
		if step.do(); len(f.change.LoadBalancers) != step.want {
			t.Errorf("%s: %+v", step.name, f.change)
		}
	}
}

// A restarted proxy writes its ProxyReports first, and they count only once its phase is Serving.
func TestEndOfStartMarksReportedObjectsChanged(t *testing.T) {
	f := newTracker(nil)
	starting := proxyAt("", "")
	starting.Status.Phase = v1alpha1.ProxyStarting
	f.SetProxy(starting)
	if err := (reportStore{f}).Add(reportAt("1", "b", "web")); err != nil {
		t.Fatal(err)
	}

	f.change = newChange()
	f.SetProxy(proxyAt("1", "5"))
	if len(f.change.LoadBalancers) != 1 {
		t.Errorf("got %+v, want the rejected LoadBalancer", f.change)
	}
}

// The watches for Proxies, Leases and ProxyReports deliver their events in any order.
func TestRejectionIsMarkedChangedOnceItCounts(t *testing.T) {
	for name, c := range map[string]struct {
		leaseInstance, writtenVersion string
		deliver                       func(*Tracker)
	}{
		"Lease of the new instance":   {"a", "1", func(f *Tracker) { f.SetLease(leaseOf("b", "{}", 2)) }},
		"report of another namespace": {"b", "2", func(f *Tracker) { _ = f.Reports().Bookmark("2") }},
	} {
		f := newTracker(nil)
		f.SetLease(leaseOf(c.leaseInstance, "{}", 1))
		if err := f.Reports().Add(reportAt("1", "b", "web")); err != nil {
			t.Fatal(err)
		}
		f.SetProxy(proxyAt(c.writtenVersion, "5"))

		f.change = newChange()
		c.deliver(f)
		if len(f.change.LoadBalancers) != 1 {
			t.Errorf("%s: got %+v, want the rejected LoadBalancer", name, f.change)
		}
	}
}

func TestLeaseCarriesAppliedVersions(t *testing.T) {
	f := newTracker(nil)
	f.SetProxy(proxyAt("", "5"))
	if onlyProxy(t, f).Live {
		t.Error("proxy is live without a Lease")
	}
	f.AddInitialLease(leaseOf("b", `{"addresses":"9"}`, 1))
	if p := onlyProxy(t, f); !p.Live || p.Renewed || !p.Reported || p.Applied[proxystate.Addresses] != 9 {
		t.Errorf("%+v", p)
	}
	f.SetLease(leaseOf("b", `{"addresses":"7"}`, 2))
	if p := onlyProxy(t, f); !p.Renewed || p.Applied[proxystate.Addresses] != 7 {
		t.Errorf("%+v", p)
	}
	f.SetLease(leaseOf("c", `{"addresses":"99"}`, 3))
	if p := onlyProxy(t, f); p.Reported || p.Applied[proxystate.Addresses] != 5 {
		t.Errorf("got %+v, want the versions in another instance's Lease to be ignored", p)
	} else if !p.Restarting {
		t.Error("proxy is not marked as restarting")
	} else if p.Renewed {
		t.Error("renewal counted before the new instance's status arrived")
	}
}

func TestReportFromOtherInstanceLeavesNamespaceUnconfirmed(t *testing.T) {
	f := newTracker(nil)
	store := reportStore{f}
	f.SetProxy(proxyAt("", "5"))
	if err := store.Add(reportAt("7", "after", "web")); err != nil {
		t.Fatal(err)
	}
	if p := onlyProxy(t, f); len(p.Reports) != 0 || len(p.UnconfirmedNamespaces) != 1 || p.UnconfirmedNamespaces[0] != "prod" {
		t.Errorf("got reports %v and unconfirmed namespaces %v, want none and [prod]", p.Reports, p.UnconfirmedNamespaces)
	}
}

func TestLeaseRequiresMatchingStatus(t *testing.T) {
	f := newTracker(nil)
	px := proxyAt("", "5")
	px.Status.Sequence = 3
	f.SetProxy(px)
	l := leaseOf("b", `{"addresses":"9"}`, 1)
	l.Annotations[v1alpha1.AnnotationSequence] = "4"
	f.SetLease(l)
	if p := onlyProxy(t, f); p.Applied[proxystate.Addresses] != 5 {
		t.Errorf("got applied version %d before the matching status arrived, want 5", p.Applied[proxystate.Addresses])
	} else if !p.Live || p.Renewed || len(f.OutOfSync().Unverified) != 1 {
		t.Errorf("got %+v, want an unverified proxy until the matching status arrives", p)
	}
	next := px.DeepCopy()
	next.Status.Sequence = 4
	f.SetProxy(next)
	if p := onlyProxy(t, f); p.Applied[proxystate.Addresses] != 9 || !p.Renewed || !f.OutOfSync().None() {
		t.Errorf("got applied version %d and renewed = %v, want 9 and true", p.Applied[proxystate.Addresses], p.Renewed)
	}
}

func TestLeaseExpiresOnlyAfterLiveRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var answer atomic.Pointer[coordinationv1.Lease]
		var reads atomic.Int64
		f := newTracker(func(context.Context, string) (*coordinationv1.Lease, error) {
			reads.Add(1)
			if lease := answer.Load(); lease != nil {
				return lease, nil
			}
			return nil, errors.New("hub unreachable")
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		f.SetProxy(proxyAt("", "5"))
		f.SetLease(leaseOf("b", "", 1))
		go f.runLeaseExpiry(ctx)
		after := func(d time.Duration, live bool, wantReads int64) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if p := onlyProxy(t, f); p.Live != live || reads.Load() != wantReads {
				t.Errorf("got live = %v after %d reads, want %v after %d", p.Live, reads.Load(), live, wantReads)
			}
		}
		after(29*time.Second, true, 0)
		after(2*time.Second, true, 1) // The Lease looks expired, but the read to confirm that fails, so the proxy stays live.
		answer.Store(leaseOf("b", "", 2))
		after(31*time.Second, true, 2) // Reading the Lease directly finds a renewal that the watch has not delivered.
		after(31*time.Second, false, 3)
		f.SetLease(leaseOf("b", "", 3))
		after(0, true, 3)
		cancel()
	})
}
