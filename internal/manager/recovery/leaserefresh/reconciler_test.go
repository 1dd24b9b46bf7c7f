package leaserefresh

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func TestRenewalIsRequestedOnlyFromUnverifiedProxies(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	proxies := map[string]*v1alpha1.Proxy{}
	var objects []client.Object
	for _, name := range []string{"listed", "renewed", "fenced", "dead", "frozen"} {
		p := &v1alpha1.Proxy{
			ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{"theirs": "stays"}}, Spec: v1alpha1.ProxySpec{Pool: "edge"},
			Status: v1alpha1.ProxyStatus{InstanceID: "b", Phase: v1alpha1.ProxyServing},
		}
		proxies[name], objects = p, append(objects, p)
	}
	proxies["fenced"].Spec.Fenced = &v1alpha1.Fence{By: "admin"}
	proxies["frozen"].Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionHubChanged, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonHubRestored}}
	patches := 0
	hub := countingClient{fake.NewClientBuilder().WithScheme(scheme).WithObjects(objects...).Build(), &patches}
	tracker := proxytracker.New(proxytracker.Options{Logger: slog.New(slog.DiscardHandler), Now: time.Now})
	lease := func(name string, at int64) *coordinationv1.Lease {
		renewed := metav1.NewMicroTime(time.Unix(at, 0))
		return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{v1alpha1.AnnotationInstanceID: "b"}}, Spec: coordinationv1.LeaseSpec{RenewTime: &renewed}}
	}
	for name, p := range proxies {
		tracker.SetProxy(p)
		if name != "dead" {
			tracker.AddInitialLease(lease(name, 1))
		}
	}
	tracker.SetLease(lease("renewed", 2))

	requestOf := func(name string) string {
		p := &v1alpha1.Proxy{}
		if err := hub.Get(t.Context(), client.ObjectKey{Name: name}, p); err != nil {
			t.Fatal(err)
		}
		if p.Annotations["theirs"] != "stays" {
			t.Errorf("annotations of %s are %v", name, p.Annotations)
		}
		return p.Annotations[v1alpha1.AnnotationRenewRequest]
	}
	reconcileAll := func(r *Reconciler) {
		for _, name := range []string{"deleted", "listed", "renewed", "fenced", "dead", "frozen"} {
			if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: types.NamespacedName{Name: name}}); err != nil {
				t.Error(err)
			}
		}
	}
	o := Options{Logger: slog.New(slog.DiscardHandler), Client: hub, Tracker: tracker}
	reconcileAll(New(o))
	first := requestOf("listed")
	for name := range proxies {
		if got, want := requestOf(name) != "", name == "listed" || name == "frozen"; got != want {
			t.Errorf("%s: renewal requested = %v, want %v", name, got, want)
		}
	}
	if first == "" || patches != 2 {
		t.Errorf("got request ID %q and %d patches, want an ID and 2 patches", first, patches)
	}
	if reconcileAll(New(o)); requestOf("listed") == first {
		t.Error("new manager reused the previous request ID")
	}
	tracker.SetLease(lease("listed", 2))
	patches = 0
	if reconcileAll(New(o)); patches != 1 {
		t.Errorf("got %d patches, want 1 for the frozen proxy", patches)
	}
}

type countingClient struct {
	client.Client
	patches *int
}

func (c countingClient) Patch(ctx context.Context, o client.Object, p client.Patch, opts ...client.PatchOption) error {
	*c.patches++
	return c.Client.Patch(ctx, o, p, opts...)
}
