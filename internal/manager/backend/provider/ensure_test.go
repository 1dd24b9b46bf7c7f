package provider

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/targetstate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func readyObject(name, address string) *unstructured.Unstructured {
	o := object(1, map[string]any{"endpoint": endpointAt(address)}, map[string]any{
		"endpoint": endpointAt(address), "conditions": []any{newCondition("LBExists", "True", "AsExpected", 1), newCondition("Ready", "True", "AsExpected", 1)},
	})
	o.SetGroupVersionKind(foo.WithVersion("v1"))
	o.SetName(name)
	return o
}

// newTestBackend returns a Backend with a fake client. Reads of the kind named by forbidden fail.
func newTestBackend(t *testing.T, forbidden string, objects ...client.Object) *Backend {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := errors.Join(clusterv1.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	ref, core := foo.WithVersion("v1").GroupVersion(), schema.GroupVersion{Version: "v1"}
	kinds := meta.NewDefaultRESTMapper([]schema.GroupVersion{ref, core})
	for _, k := range []schema.GroupVersionKind{ref.WithKind(foo.Kind), ref.WithKind(foo.Kind + "Template"), ref.WithKind("Secret"), core.WithKind("Secret")} {
		kinds.Add(k, meta.RESTScopeNamespace)
	}
	c := fake.NewClientBuilder().WithScheme(scheme).WithRESTMapper(kinds).WithObjects(objects...).WithInterceptorFuncs(interceptor.Funcs{
		Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, opts ...client.GetOption) error {
			if kind := o.GetObjectKind().GroupVersionKind().Kind; kind == forbidden && kind != "" {
				return apierrors.NewForbidden(schema.GroupResource{Resource: kind}, key.Name, nil)
			}
			return c.Get(ctx, key, o, opts...)
		},
	}).Build()
	return New(Options{
		Logger: slog.New(slog.DiscardHandler), Client: c, Cache: c, Reader: c, RESTMapper: kinds, Now: time.Now,
		Allocator: newTestAllocator(c), AllocationRequest: testRequest,
		StartInformer: func(_ context.Context, kind schema.GroupVersionKind) error {
			if kind.Kind == forbidden {
				return apierrors.NewForbidden(schema.GroupResource{Resource: kind.Kind}, "", nil)
			}
			return nil
		},
	})
}

func loadBalancerFor(to string) *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "1"}}
	setReference(l, to)
	return l
}

func setReference(l *clusterv1.LoadBalancer, to string) {
	l.Spec.InfrastructureRef = &clusterv1.ObjectReference{APIGroup: foo.Group, Kind: foo.Kind, Name: to}
}

func (k *Backend) owner(t *testing.T, name string) string {
	t.Helper()
	o, err := k.read(t.Context(), k.Client, foo.WithVersion("v1"), "shop", name)
	if err != nil || o == nil {
		t.Fatal(o, err)
	}
	return OwnerOf(o)
}

// When a LoadBalancer switches to another provider object, the old object must stay in use until
// the new one is usable and all drains have finished. The new object does not know about draining
// targets, so an earlier switch would report their drains as complete.
func TestSwitchProviderObject(t *testing.T) {
	l := loadBalancerFor("a")
	taken := readyObject("taken", "192.0.2.3")
	taken.SetOwnerReferences([]metav1.OwnerReference{controllerRef(&clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Name: "db", UID: "2"}})})
	k := newTestBackend(t, "", l, readyObject("a", "192.0.2.1"), readyObject("b", "192.0.2.2"), taken)
	ensure := func(subject, address, reason, text string) {
		t.Helper()
		s, err := k.ensure(t.Context(), &backend.Request{LoadBalancer: l})
		if err != nil {
			t.Fatal(subject, err)
		}
		if len(s.Addresses) != 1 || s.Addresses[0].Value != address || s.Reason != reason || !strings.Contains(s.Message, text) {
			t.Errorf("%s: unexpected state: addresses %v, reason %q: %s", subject, s.Addresses, s.Reason, s.Message)
		}
	}
	ensure("adopted", "192.0.2.1", "", "")
	setReference(l, "none")
	ensure("missing replacement", "192.0.2.1", clusterv1.ReasonProviderObjectNotFound, "FooLoadBalancer shop/none not found")
	setReference(l, "taken")
	ensure("replacement has an owner", "192.0.2.1", clusterv1.ReasonProviderObjectConflict, "is already owned by LoadBalancer db")
	l.Spec.InfrastructureRef.Kind = "Bar"
	ensure("replacement's CRD is missing", "192.0.2.1", clusterv1.ReasonProviderNotInstalled, "the CRD for Bar")
	setReference(l, "b")
	for _, state := range []targetstate.State{targetstate.Removing, targetstate.Disabling, targetstate.Updating} {
		l.Status.Targets = []clusterv1.TargetStatus{{Name: "m-1", State: string(targetstate.Active)}, {Name: "m-2", State: string(state)}}
		ensure("target is draining", "192.0.2.1", clusterv1.ReasonWaitingForProvider, "target m-2 is in state "+string(state)+"; FooLoadBalancer shop/a")
		if progress, err := k.detach(t.Context(), l); err != nil || !strings.Contains(progress, "target m-2 is") {
			t.Errorf("detach() = %q, %v, want it to wait for target m-2", progress, err)
		}
		if a, b := k.owner(t, "a"), k.owner(t, "b"); a != "web" || b != "" {
			t.Errorf("unexpected owners: a has %q, b has %q", a, b)
		}
	}
	l.Status.Targets[1].State = string(targetstate.Removed)
	ensure("another", "192.0.2.2", "", "")
	if a, b := k.owner(t, "a"), k.owner(t, "b"); a != "" || b != "web" {
		t.Errorf("unexpected owners: a has %q, b has %q", a, b)
	}
}

func TestTenantClassChangeDeletesObject(t *testing.T) {
	for name, wantDeleted := range map[string]bool{"public": false, "internal": true} {
		l, o := loadBalancerFor(""), readyObject("web", "192.0.2.1")
		l.Spec.InfrastructureRef, l.Spec.ClassName = nil, name
		o.SetAnnotations(map[string]string{v1alpha1.AnnotationClonedFromTemplate: "public", v1alpha1.AnnotationClass: "public"})
		class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{
			InfrastructureTemplate: &clusterv1.ObjectReference{APIGroup: foo.Group, Kind: foo.Kind + "Template", Name: name},
		}}
		k := newTestBackend(t, "", l, o)
		s, err := k.ensure(t.Context(), &backend.Request{LoadBalancer: l, Class: class, Tenant: &v1alpha1.Tenant{}})
		deleted := apierrors.IsNotFound(k.Client.Get(t.Context(), client.ObjectKeyFromObject(o), o))
		if err != nil || deleted != wantDeleted || deleted != (len(s.Addresses) == 0) {
			t.Errorf("class %s: got %+v, %v and deleted %t, want deleted %t", name, s, err, deleted, wantDeleted)
		}
	}
}

func TestPausedOrRejectedLoadBalancerGetsNoEndpoint(t *testing.T) {
	l := loadBalancerFor("a")
	k := newTestBackend(t, "", l, readyObject("a", "192.0.2.1"))
	req := &backend.Request{LoadBalancer: l}
	if s, err := k.ensure(t.Context(), req); err != nil || s.Endpoint.Host == "" {
		t.Fatalf("%+v, %v", s, err)
	}
	req.Problems = []lb.Problem{{Field: "spec.ports", Reason: clusterv1.ReasonInvalid, Effect: lb.Rejected, Object: lb.ObjectRef{Kind: lb.KindLoadBalancer}}}
	if s, err := k.ensure(t.Context(), req); err != nil || len(s.Addresses) != 1 || s.Endpoint.Host != "" {
		t.Errorf("rejected: got %+v, %v, want one address and no endpoint", s, err)
	}
	l.Annotations["cluster.x-k8s.io/paused"] = ""
	if s, err := k.ensure(t.Context(), &backend.Request{LoadBalancer: l}); err != nil || len(s.Addresses) != 1 || s.Endpoint.Host != "" {
		t.Errorf("paused: got %+v, %v, want one address and no endpoint", s, err)
	}
}

// An invalid spec.infrastructureRef must not block the deletion of a LoadBalancer that never had a
// provider object.
func TestReleaseWithoutObject(t *testing.T) {
	for name, ref := range map[string]clusterv1.ObjectReference{
		"wrong group":    {Kind: "Secret", Name: "x"},
		"forbidden kind": {APIGroup: foo.Group, Kind: "Secret", Name: "x"},
		"empty kind":     {APIGroup: foo.Group, Name: "x"},
		"unknown kind":   {APIGroup: foo.Group, Kind: "Bar", Name: "x"},
	} {
		l := loadBalancerFor("x")
		l.Spec.InfrastructureRef = &ref
		k := newTestBackend(t, "Secret", l)
		if progress, err := k.release(t.Context(), l, nil); progress != "" || err != nil {
			t.Errorf("%s: %q, %v", name, progress, err)
		}
		if m, _, err := k.ReadTargets(t.Context(), l, nil); m != nil || ref.APIGroup == "" && len(k.kinds) > 0 || err != nil {
			t.Errorf("%s: got targets %v, watches %v, error %v, want none", name, m, k.kinds, err)
		}
	}
	l := loadBalancerFor("x")
	l.Annotations = map[string]string{v1alpha1.AnnotationImplementedBy: "Secret." + foo.Group + "/x"}
	if progress, err := newTestBackend(t, "Secret", l).release(t.Context(), l, nil); !strings.Contains(progress, "the manager lacks RBAC permission") || err != nil {
		t.Errorf("release() = %q, %v, want it to block on the unreadable object", progress, err)
	}
}

func TestUnknownKindsArePruned(t *testing.T) {
	now := time.Unix(1000, 0)
	k := newTestBackend(t, "")
	k.Now = func() time.Time { return now }
	for range 100 {
		if _, t2, err := k.ensureWatch(t.Context(), schema.GroupKind{Group: foo.Group, Kind: "X" + now.Format("150405")}); t2 == nil || err != nil {
			t.Fatal(t2, err)
		}
		now = now.Add(retryInterval)
	}
	if len(k.kinds) > 1 {
		t.Errorf("got %d tracked kinds, want at most 1", len(k.kinds))
	}
}
