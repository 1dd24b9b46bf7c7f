package adoption

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// events records event messages by Proxy name.
type events map[string][]string

func (e events) Event(p *v1alpha1.Proxy, _, _, message string) {
	e[p.Name] = append(e[p.Name], message)
}

func TestFailedAddressDoesNotBlockOthers(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	const rejected, missing, disputed, full = "192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.0"
	newProxy := func(name, pool, cause string, epoch int64) *v1alpha1.Proxy {
		p := &v1alpha1.Proxy{
			ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.ProxySpec{Pool: pool},
			Status: v1alpha1.ProxyStatus{InstanceID: "b", Phase: v1alpha1.ProxyServing, ReportResourceVersion: "1", ResyncedEpoch: epoch, Epoch: epoch},
		}
		if cause != "" {
			p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionHubChanged, Status: metav1.ConditionTrue, Reason: cause}}
		} else {
			p.Status.AppliedResourceVersions = v1alpha1.ResourceVersions{proxystate.Addresses: "999999"}
		}
		return p
	}
	proxies := []*v1alpha1.Proxy{
		newProxy("frozen", "core", v1alpha1.ReasonHubRestored, 0), newProxy("stale", "edge", v1alpha1.ReasonHubRestored, 0),
		newProxy("one", "edge", "", 1), newProxy("two", "edge", "", 1),
	}
	objects := []client.Object{&v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: disputed}, Spec: v1alpha1.AddressSpec{
		Address: disputed, Pool: "public", ProxyPool: "edge", Phase: v1alpha1.AddressAllocated,
		Holders: []v1alpha1.Holder{{Namespace: "t", Name: "now", Ports: []string{"TCP/80"}}},
	}}}
	crowd := v1alpha1.AddressSpec{Address: full, Pool: "public", ProxyPool: "core", Phase: v1alpha1.AddressAllocated}
	for i := range ipam.MaxHolders {
		crowd.Holders = append(crowd.Holders, v1alpha1.Holder{Namespace: "t", Name: fmt.Sprint("lb-", i), Ports: []string{fmt.Sprint("TCP/", 1000+i)}})
	}
	objects = append(objects, &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: full}, Spec: crowd})
	for _, p := range proxies {
		objects = append(objects, p.DeepCopy())
	}
	hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(objects...).WithInterceptorFuncs(interceptor.Funcs{
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.CreateOption) error {
			if o.GetName() == rejected {
				return apierrors.NewInvalid(v1alpha1.GroupVersion.WithKind("Address").GroupKind(), rejected, nil)
			}
			return c.Create(ctx, o, opts...)
		},
	}).Build()

	log := slog.New(slog.DiscardHandler)
	tracker := proxytracker.New(proxytracker.Options{Logger: log, Now: time.Now})
	alloc := allocator.New(allocator.Options{
		Logger: log, Client: hub, Reader: hub, Applied: func(string, proxystate.Version) bool { return true }, OutOfSync: tracker.OutOfSync,
		PoolsOf: func(string) []string { return []string{"public"} }, Enqueue: func(ipam.Ref) {}, UsageChanged: func(_, _ []string) {},
	})
	all, err := ipam.ParseRange("192.0.2.0/29")
	if err != nil {
		t.Fatal(err)
	}
	alloc.SetPools([]ipam.Pool{{Name: "public", SharingPolicy: ipam.SharingNamespace, MaxPerTenant: ipam.Unlimited, Ranges: []ipam.Range{all}}})
	for _, name := range []string{disputed, full} {
		held := &v1alpha1.Address{}
		if err := hub.Get(t.Context(), client.ObjectKey{Name: name}, held); err != nil {
			t.Fatal(err)
		}
		alloc.Observe(held)
	}
	for i, p := range proxies {
		tracker.SetProxy(p)
		lease := func(at int64) *coordinationv1.Lease {
			renewed := metav1.NewMicroTime(time.Unix(at, 0))
			return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: p.Name, Annotations: map[string]string{v1alpha1.AnnotationInstanceID: "b"}}, Spec: coordinationv1.LeaseSpec{RenewTime: &renewed}}
		}
		tracker.AddInitialLease(lease(int64(i)))
		tracker.SetLease(lease(int64(i) + 100))
	}
	serves := func(proxy string, addresses ...string) {
		r := &v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: proxy, ResourceVersion: "1"}, InstanceID: "b"}
		for _, a := range addresses {
			r.AddressClaims = append(r.AddressClaims, v1alpha1.AddressClaim{Address: a, LoadBalancer: "before", Ports: []string{"TCP/80"}})
		}
		if err := tracker.Reports().Add(r); err != nil {
			t.Fatal(err)
		}
	}
	serves("frozen", full, rejected, missing)
	serves("stale", disputed)

	recorded := events{}
	r := New(Options{Logger: log, Client: hub, Allocator: alloc, Tracker: tracker, Events: recorded})
	if _, err := r.Reconcile(t.Context(), reconcile.Request{}); err == nil || !strings.Contains(err.Error(), rejected) {
		t.Errorf("got error %v, want it to name the rejected address", err)
	}
	if err := hub.Get(t.Context(), client.ObjectKey{Name: missing}, &v1alpha1.Address{}); err != nil {
		t.Errorf("missing address was not adopted: %v", err)
	}
	p := &v1alpha1.Proxy{}
	if err := hub.Get(t.Context(), client.ObjectKey{Name: "stale"}, p); err != nil || p.Spec.Fenced == nil {
		t.Errorf("outdated proxy was not fenced: %v", err)
	}
	if got := recorded["frozen"]; len(got) != 1 || !strings.Contains(got[0], full+" for LoadBalancer t/before, but the hub has no record of that allocation, and the allocation cannot be restored: 64 LoadBalancers already share the address") {
		t.Errorf("got events %q, want one about the holder limit", got)
	}
}

func TestJoinErrorsTruncates(t *testing.T) {
	if joinErrors(nil) != nil {
		t.Error("joinErrors(nil) returned an error")
	}
	failed := make([]error, maxErrors+5)
	for i := range failed {
		failed[i] = context.DeadlineExceeded
	}
	if got := strings.Split(joinErrors(failed).Error(), "\n"); len(got) != maxErrors+1 || got[maxErrors] != "and 5 more" {
		t.Errorf("%q", got)
	}
}
