package proxyhealth

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestProxyIsMarkedOnceItsLeaseExpires(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	p := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: "edge-1"}, Spec: v1alpha1.ProxySpec{Pool: "edge"}}
	p.Status = v1alpha1.ProxyStatus{
		InstanceID:   "b",
		Phase:        v1alpha1.ProxyServing,
		Frontends:    6,
		Announcement: &v1alpha1.ProxyAnnouncement{Addresses: 6, PublicKey: "key"},
		Conditions: []metav1.Condition{
			{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue, Reason: "Serving"},
			{Type: v1alpha1.ConditionAnnouncing, Status: metav1.ConditionTrue, Reason: "AsExpected"},
		},
	}
	hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(p).WithStatusSubresource(p).Build()

	now := time.Now()
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: p.Name}}
	tracker := proxytracker.New(proxytracker.Options{
		Logger: slog.New(slog.DiscardHandler),
		Now:    func() time.Time { return now },
		Lease:  func(context.Context, string) (*coordinationv1.Lease, error) { return lease, nil },
	})
	tracker.SetProxy(p)
	tracker.SetLease(lease)
	r := New(hub, tracker)
	after := func(d time.Duration) (*v1alpha1.Proxy, string) {
		now = now.Add(d)
		tracker.ExpireLeases(t.Context())
		if _, err := r.Reconcile(t.Context(), setup.Request("", p.Name)); err != nil {
			t.Fatal(err)
		}
		got := &v1alpha1.Proxy{}
		if err := hub.Get(t.Context(), client.ObjectKeyFromObject(p), got); err != nil {
			t.Fatal(err)
		}
		return got, faultOf(tracker.All()[0], tracker.All())
	}

	if live, fault := after(time.Second); live.Status.Frontends != 6 || fault != "" {
		t.Errorf("live proxy: got fault %q and status %+v", fault, live.Status)
	}

	dead, fault := after(time.Minute)
	if c := dead.Status.Conditions; len(c) != 1 || c[0].Reason != v1alpha1.ReasonLeaseExpired || fault != c[0].Reason {
		t.Errorf("dead proxy: got fault %q and conditions %+v", fault, c)
	}
	if a := dead.Status.Announcement; dead.Status.Frontends != 0 || a.Addresses != 0 || a.PublicKey != "key" {
		t.Errorf("dead proxy: got %d frontends and %+v, want the key and no counts", dead.Status.Frontends, a)
	}
	if again, _ := after(time.Minute); again.ResourceVersion != dead.ResourceVersion {
		t.Error("the status was written twice")
	}
}

func TestAcknowledgedFenceIsKept(t *testing.T) {
	p := &v1alpha1.Proxy{Status: v1alpha1.ProxyStatus{Phase: v1alpha1.ProxyServing}}
	fenced := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: reasonFenced}
	meta.SetStatusCondition(&p.Status.Conditions, fenced)
	if claimsToServe(p) {
		t.Error("the manager would overwrite the condition that allows spec.fenced to be removed")
	}
}
