package managed

import (
	"context"
	"errors"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func clusterWith(content map[string]any) *Cluster {
	u := &unstructured.Unstructured{Object: content}
	u.SetGroupVersionKind(ClusterKind.WithVersion("v1beta2"))
	u.SetNamespace("default")
	u.SetName("c")
	u.SetUID("cluster-uid")
	return &Cluster{u}
}

// newObject returns a ConfigMap that stands in for a provider's object.
func newObject(name string) *corev1.ConfigMap {
	return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name + "-uid")}}
}

func TestOwnerCluster(t *testing.T) {
	c := clusterWith(map[string]any{})
	mapper := meta.NewDefaultRESTMapper([]schema.GroupVersion{{Group: ClusterKind.Group, Version: "v1beta2"}})
	mapper.Add(ClusterKind.WithVersion("v1beta2"), meta.RESTScopeNamespace)
	reader := fake.NewClientBuilder().WithScheme(runtime.NewScheme()).WithObjects(c.object).Build()
	for name, tc := range map[string]struct {
		refs []metav1.OwnerReference
		want bool
	}{
		"no owner":            {nil, false},
		"owned by Cluster":    {[]metav1.OwnerReference{{APIVersion: "cluster.x-k8s.io/v1beta2", Kind: "Cluster", Name: "c", UID: "cluster-uid"}}, true},
		"older API version":   {[]metav1.OwnerReference{{APIVersion: "cluster.x-k8s.io/v1beta1", Kind: "Cluster", Name: "c", UID: "cluster-uid"}}, true},
		"Cluster deleted":     {[]metav1.OwnerReference{{APIVersion: "cluster.x-k8s.io/v1beta2", Kind: "Cluster", Name: "gone", UID: "cluster-uid"}}, false},
		"Cluster recreated":   {[]metav1.OwnerReference{{APIVersion: "cluster.x-k8s.io/v1beta2", Kind: "Cluster", Name: "c", UID: "before"}}, false},
		"different API group": {[]metav1.OwnerReference{{APIVersion: "example.com/v1", Kind: "Cluster", Name: "c", UID: "cluster-uid"}}, false},
	} {
		o := newObject("o")
		o.OwnerReferences = tc.refs
		got, err := OwnerCluster(t.Context(), reader, mapper, o)
		if err != nil || (got != nil) != tc.want {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestOwnerClusterFailsWithoutClusterKind(t *testing.T) {
	o := newObject("o")
	o.OwnerReferences = []metav1.OwnerReference{{APIVersion: "cluster.x-k8s.io/v1beta2", Kind: "Cluster", Name: "c"}}
	if _, err := OwnerCluster(t.Context(), nil, meta.NewDefaultRESTMapper(nil), o); !meta.IsNoMatchError(err) {
		t.Errorf("got error %v, want a no-match error", err)
	}
}

func TestInfrastructureProvisioned(t *testing.T) {
	ref := map[string]any{"infrastructureRef": map[string]any{"kind": "FKSCluster", "name": "c"}}
	for name, tc := range map[string]struct {
		content map[string]any
		want    bool
	}{
		"no infrastructureRef": {map[string]any{}, true},
		"not provisioned":      {map[string]any{"spec": ref}, false},
		"v1beta2 status":       {map[string]any{"spec": ref, "status": map[string]any{"initialization": map[string]any{"infrastructureProvisioned": true}}}, true},
		"v1beta1 status":       {map[string]any{"spec": ref, "status": map[string]any{"infrastructureReady": true}}, true},
		"malformed reference":  {map[string]any{"spec": map[string]any{"infrastructureRef": "x"}}, false},
	} {
		if got := clusterWith(tc.content).InfrastructureProvisioned(); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestEndpoint(t *testing.T) {
	with := func(e map[string]any) *Cluster {
		return clusterWith(map[string]any{"spec": map[string]any{"controlPlaneEndpoint": e}})
	}
	if e, ok := with(map[string]any{"host": "10.0.0.1", "port": int64(6443)}).Endpoint(); !ok || e != (clusterv1.Endpoint{Host: "10.0.0.1", Port: 6443}) {
		t.Errorf("Endpoint() = %v, %v, want 10.0.0.1:6443", e, ok)
	}
	for _, half := range []map[string]any{nil, {"host": "10.0.0.1"}, {"port": int64(6443)}, {"host": "10.0.0.1", "port": "6443"}, {"host": "10.0.0.1", "port": int64(70000)}} {
		if e, ok := with(half).Endpoint(); ok {
			t.Errorf("Endpoint() for %v = %v, want none", half, e)
		}
	}
}

func TestPauseMessage(t *testing.T) {
	annotated := func(key string) *corev1.ConfigMap {
		o := newObject("o")
		o.Annotations = map[string]string{key: ""}
		return o
	}
	paused := clusterWith(map[string]any{"spec": map[string]any{"paused": true}})
	moving := clusterWith(map[string]any{"metadata": map[string]any{"annotations": map[string]any{MoveAnnotation: ""}}})
	if why := PauseMessage(newObject("o"), clusterWith(map[string]any{})); why != "" {
		t.Errorf("PauseMessage() = %q, want none", why)
	}
	if why := PauseMessage(newObject("o"), nil); why != "" {
		t.Errorf("PauseMessage() without a Cluster = %q, want none", why)
	}
	for name, why := range map[string]string{
		"object paused": PauseMessage(annotated(PausedAnnotation), nil), "object moving": PauseMessage(annotated(MoveAnnotation), nil),
		"Cluster paused": PauseMessage(newObject("o"), paused), "Cluster moving": PauseMessage(newObject("o"), moving),
	} {
		if why == "" {
			t.Errorf("%s: PauseMessage() is empty", name)
		}
	}
}

func TestPublish(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := errors.Join(clusterv1.AddToScheme(scheme), corev1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	writes := 0
	c := fake.NewClientBuilder().WithScheme(scheme).WithInterceptorFuncs(interceptor.Funcs{
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.CreateOption) error {
			writes++
			return c.Create(ctx, o, opts...)
		},
		Patch: func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
			writes++
			return c.Patch(ctx, o, p, opts...)
		},
	}).Build()
	publish := func(owner client.Object, host string, want int) *clusterv1.ClusterEndpoint {
		t.Helper()
		writes = 0
		if err := Publish(t.Context(), c, owner, "c", clusterv1.Endpoint{Host: host, Port: 6443}); err != nil {
			t.Fatal(err)
		}
		if writes != want {
			t.Errorf("got %d writes, want %d", writes, want)
		}
		e := &clusterv1.ClusterEndpoint{}
		if err := c.Get(t.Context(), client.ObjectKey{Namespace: "default", Name: EndpointName("ConfigMap", owner.GetName())}, e); err != nil {
			t.Fatal(err)
		}
		return e
	}
	e := publish(newObject("o"), "10.0.0.1", 1)
	ref := metav1.GetControllerOf(e)
	if e.Spec != (clusterv1.ClusterEndpointSpec{Cluster: "c", Host: "10.0.0.1", Port: 6443, Type: clusterv1.ClusterEndpointExternalControlPlane}) ||
		e.Labels[clusterv1.ClusterNameLabel] != "c" || ref == nil || ref.UID != "o-uid" || ref.Kind != "ConfigMap" {
		t.Errorf("unexpected ClusterEndpoint: %+v", e)
	}
	publish(newObject("o"), "10.0.0.1", 0) // An unchanged endpoint causes no write.
	e.Spec.Primary, e.Labels["mine"] = true, "yes"
	if err := c.Update(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	restored := newObject("o")
	restored.UID = "another"
	e = publish(restored, "10.0.0.2", 1)
	if ref := metav1.GetControllerOf(e); e.Spec.Host != "10.0.0.2" || !e.Spec.Primary || e.Labels["mine"] != "yes" || ref.UID != "another" {
		t.Errorf("unexpected ClusterEndpoint after a restore: %+v", e)
	}
	theirs := &clusterv1.ClusterEndpoint{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: EndpointName("ConfigMap", "p")}}
	if err := c.Create(t.Context(), theirs); err != nil {
		t.Fatal(err)
	}
	writes = 0
	var conflict *NameConflictError
	if err := Publish(t.Context(), c, newObject("p"), "c", clusterv1.Endpoint{Host: "10.0.0.1", Port: 6443}); !errors.As(err, &conflict) || writes != 0 {
		t.Errorf("got %v and %d writes, want a NameConflictError and no writes", err, writes)
	}
}
