package clusterendpoint

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

var key = types.NamespacedName{Namespace: "ns", Name: "my-cluster"}

// newTestReconciler returns a Reconciler and its fake client, which knows the Cluster API kinds.
func newTestReconciler(t *testing.T, f interceptor.Funcs, objects ...client.Object) (*Reconciler, client.Client) {
	t.Helper()
	scheme, kinds := runtime.NewScheme(), meta.NewDefaultRESTMapper([]schema.GroupVersion{
		{Group: infrastructure, Version: "v1beta1"}, {Group: controlPlane, Version: "v1beta2"},
	})
	for _, add := range []func(*runtime.Scheme) error{clusterv1.AddToScheme, corev1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	group := schema.GroupVersion{Group: "cluster.x-k8s.io", Version: "v1beta2"}
	for _, kind := range []string{"Cluster", "Machine"} {
		scheme.AddKnownTypeWithName(group.WithKind(kind), &unstructured.Unstructured{})
		scheme.AddKnownTypeWithName(group.WithKind(kind+"List"), &unstructured.UnstructuredList{})
		kinds.Add(group.WithKind(kind), meta.RESTScopeNamespace)
	}
	for _, gvk := range providerKinds() {
		scheme.AddKnownTypeWithName(gvk, &unstructured.Unstructured{})
		kinds.Add(gvk, meta.RESTScopeNamespace)
	}
	hub := fake.NewClientBuilder().WithScheme(scheme).WithStatusSubresource(&clusterv1.ClusterEndpoint{}, &clusterv1.LoadBalancer{}).
		WithIndex(&v1alpha1.Tenant{}, kube.TenantByNamespace, func(o client.Object) []string { return []string{o.(*v1alpha1.Tenant).NamespaceName()} }).
		WithObjects(objects...).WithInterceptorFuncs(f).Build()
	return New(Options{Logger: slog.New(slog.DiscardHandler), Client: hub, Reader: hub, Mapper: kinds}), hub
}

func clusterWith(host string, port int64, change ...func(*unstructured.Unstructured)) *unstructured.Unstructured {
	c := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{}}}
	c.SetAPIVersion("cluster.x-k8s.io/v1beta2")
	c.SetKind("Cluster")
	c.SetNamespace(key.Namespace)
	c.SetName(key.Name)
	c.SetUID("cluster-uid")
	if host != "" {
		c.Object["spec"] = map[string]any{"controlPlaneEndpoint": map[string]any{"host": host, "port": port}}
	}
	for _, f := range change {
		f(c)
	}
	return c
}

func endpointAt(name, cluster, host string) *clusterv1.ClusterEndpoint {
	return &clusterv1.ClusterEndpoint{
		ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: name, Generation: 1},
		Spec:       clusterv1.ClusterEndpointSpec{Cluster: cluster, Host: host, Port: 6443, Type: clusterv1.ClusterEndpointAPIServer},
	}
}

func machineOf(cluster string) *unstructured.Unstructured {
	m := &unstructured.Unstructured{Object: map[string]any{}}
	m.SetAPIVersion("cluster.x-k8s.io/v1beta2")
	m.SetKind("Machine")
	m.SetNamespace(key.Namespace)
	m.SetName("m")
	m.SetLabels(map[string]string{clusterv1.ClusterNameLabel: cluster})
	return m
}

func TestEndpointInUseIsNotReplaced(t *testing.T) {
	secret := func(name string) client.Object {
		return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: name}}
	}
	annotated := func(k, v string) func(*unstructured.Unstructured) {
		return func(c *unstructured.Unstructured) { c.SetAnnotations(map[string]string{k: v}) }
	}
	pausedSpec := func(c *unstructured.Unstructured) { c.Object["spec"].(map[string]any)["paused"] = true }
	denied := interceptor.Funcs{Get: func(ctx context.Context, c client.WithWatch, k client.ObjectKey, o client.Object, opts ...client.GetOption) error {
		if o.GetObjectKind().GroupVersionKind().Kind == "Secret" {
			return apierrors.NewForbidden(schema.GroupResource{Resource: "secrets"}, k.Name, errors.New("no"))
		}
		return c.Get(ctx, k, o, opts...)
	}}
	for name, c := range map[string]struct {
		cluster *unstructured.Unstructured
		others  []client.Object
		hub     interceptor.Funcs
		host    string
		reason  string
	}{
		"not in use":                          {clusterWith("old.example.com", 6443), nil, interceptor.Funcs{}, "new.example.com", clusterv1.ReasonSurfaced},
		"kubeconfig exists":                   {clusterWith("old.example.com", 6443), []client.Object{secret("my-cluster-kubeconfig")}, interceptor.Funcs{}, "old.example.com", clusterv1.ReasonEndpointConflict},
		"kubeconfig of another Cluster":       {clusterWith("old.example.com", 6443), []client.Object{secret("other-kubeconfig")}, interceptor.Funcs{}, "new.example.com", clusterv1.ReasonSurfaced},
		"reading the kubeconfig is forbidden": {clusterWith("old.example.com", 6443), nil, denied, "old.example.com", clusterv1.ReasonEndpointConflict},
		"Machine exists":                      {clusterWith("old.example.com", 6443), []client.Object{machineOf("my-cluster")}, interceptor.Funcs{}, "old.example.com", clusterv1.ReasonEndpointConflict},
		"Machine of another Cluster":          {clusterWith("old.example.com", 6443), []client.Object{machineOf("other")}, interceptor.Funcs{}, "new.example.com", clusterv1.ReasonSurfaced},
		"accepted":                            {clusterWith("old.example.com", 6443, annotated(clusterv1.AcceptEndpointAnnotation, "new.example.com:6443")), []client.Object{machineOf("my-cluster")}, interceptor.Funcs{}, "new.example.com", clusterv1.ReasonSurfaced},
		"different endpoint accepted":         {clusterWith("old.example.com", 6443, annotated(clusterv1.AcceptEndpointAnnotation, "third.example.com:6443")), []client.Object{machineOf("my-cluster")}, interceptor.Funcs{}, "old.example.com", clusterv1.ReasonEndpointConflict},
		"invalid accept annotation":           {clusterWith("old.example.com", 6443, annotated(clusterv1.AcceptEndpointAnnotation, "yes")), []client.Object{machineOf("my-cluster")}, interceptor.Funcs{}, "old.example.com", clusterv1.ReasonEndpointConflict},
		"same endpoint":                       {clusterWith("NEW.example.com", 6443), []client.Object{machineOf("my-cluster")}, interceptor.Funcs{}, "NEW.example.com", clusterv1.ReasonSurfaced},
		"paused":                              {clusterWith("", 0, pausedSpec), nil, interceptor.Funcs{}, "", clusterv1.ReasonPending},
		"paused by annotation":                {clusterWith("", 0, annotated(clusterv1.PausedAnnotation, "")), nil, interceptor.Funcs{}, "", clusterv1.ReasonPending},
		"Cluster is being moved":              {clusterWith("", 0, annotated(clusterv1.MoveAnnotation, "")), nil, interceptor.Funcs{}, "", clusterv1.ReasonPending},
		"missing port, different host":        {clusterWith("old.example.com", 0), nil, interceptor.Funcs{}, "old.example.com", clusterv1.ReasonEndpointIncomplete},
		"missing port, same host":             {clusterWith("new.example.com", 0), nil, interceptor.Funcs{}, "new.example.com", clusterv1.ReasonSurfaced},
	} {
		t.Run(name, func(t *testing.T) {
			e := endpointAt("mine", key.Name, "new.example.com")
			r, hub := newTestReconciler(t, c.hub, append(c.others, c.cluster, e)...)
			result, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key})
			if err != nil {
				t.Fatal(err)
			}
			// An existing kubeconfig Secret blocks the endpoint change. Secrets are not watched, so the
			// reconciler must poll.
			if (result.RequeueAfter > 0) != (c.reason == clusterv1.ReasonEndpointConflict) {
				t.Errorf("unexpected RequeueAfter %s", result.RequeueAfter)
			}
			if err := hub.Get(t.Context(), key, c.cluster); err != nil {
				t.Fatal(err)
			}
			if got := contract.Endpoint(c.cluster); got.Host != c.host || got.IsComplete() != (c.reason == clusterv1.ReasonSurfaced || c.reason == clusterv1.ReasonEndpointConflict) {
				t.Errorf("unexpected Cluster endpoint %+v", got)
			}
			if err := hub.Get(t.Context(), client.ObjectKeyFromObject(e), e); err != nil {
				t.Fatal(err)
			}
			cond := meta.FindStatusCondition(e.Status.Conditions, clusterv1.ConditionSurfaced)
			if cond == nil || cond.Reason != c.reason || cond.ObservedGeneration != 1 || (cond.Message == "") != (c.reason == clusterv1.ReasonSurfaced) {
				t.Errorf("unexpected condition %+v", cond)
			}
		})
	}
}

func TestConcurrentClusterChangeIsNotOverwritten(t *testing.T) {
	changed := false
	r, hub := newTestReconciler(t, interceptor.Funcs{Patch: func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
		if o.GetObjectKind().GroupVersionKind().Kind == "Cluster" && !changed {
			changed = true
			current := clusterWith("", 0)
			if err := c.Get(ctx, key, current); err != nil {
				return err
			}
			if err := unstructured.SetNestedMap(current.Object, map[string]any{"host": "theirs.example.com", "port": int64(6443)}, "spec", "controlPlaneEndpoint"); err != nil {
				return err
			}
			if err := c.Update(ctx, current); err != nil {
				return err
			}
		}
		return c.Patch(ctx, o, p, opts...)
	}}, clusterWith("", 0), endpointAt("mine", key.Name, "new.example.com"), machineOf(key.Name))
	if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); !apierrors.IsConflict(err) {
		t.Fatalf("got error %v, want a conflict", err)
	}
	if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
		t.Fatal(err)
	}
	c := clusterWith("", 0)
	if err := hub.Get(t.Context(), key, c); err != nil || contract.Endpoint(c).Host != "theirs.example.com" {
		t.Errorf("%+v, %v", contract.Endpoint(c), err)
	}
}

// A Cluster ends up with at most one generated ClusterEndpoint, despite name conflicts and
// duplicates.
func TestSingleGeneratedEndpoint(t *testing.T) {
	twice := func(name string) *clusterv1.ClusterEndpoint {
		e := endpointAt(name, key.Name, "old.example.com")
		e.Annotations = map[string]string{clusterv1.GeneratedFromAnnotation: "Cluster", clusterv1.GeneratedForAnnotation: "cluster-uid"}
		return e
	}
	for name, c := range map[string]struct {
		objects []client.Object
		want    string
	}{
		"none exists":                  {nil, "my-cluster=new.example.com"},
		"name used by another Cluster": {[]client.Object{endpointAt("my-cluster", "other", "other.example.com")}, "my-cluster-generated=new.example.com"},
		"duplicates":                   {[]client.Object{twice("a"), twice("b")}, "a=new.example.com"},
		"user-created one exists":      {[]client.Object{twice("a"), endpointAt("mine", key.Name, "new.example.com")}, "mine=new.example.com"},
		"outdated":                     {[]client.Object{twice("my-cluster")}, "my-cluster=new.example.com"},
	} {
		t.Run(name, func(t *testing.T) {
			r, hub := newTestReconciler(t, interceptor.Funcs{}, append(c.objects, clusterWith("new.example.com", 6443))...)
			for range 2 {
				if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
					t.Fatal(err)
				}
			}
			all, err := r.listEndpoints(t.Context(), key)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for i := range all {
				got = append(got, all[i].Name+"="+all[i].Spec.Host)
				if !meta.IsStatusConditionTrue(all[i].Status.Conditions, clusterv1.ConditionSurfaced) {
					t.Errorf("%s: %+v", all[i].Name, all[i].Status.Conditions)
				}
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
			if err := hub.Get(t.Context(), key, clusterWith("", 0)); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A Cluster that is recreated with the same name must not inherit the old Cluster's endpoint from a
// leftover ClusterEndpoint. If the endpoints already match, the new Cluster adopts that object.
func TestRecreatedClusterIgnoresStaleEndpoint(t *testing.T) {
	infra := refersTo("infrastructureRef", infrastructure, "Metal3Cluster")
	pausedNow := func(c *unstructured.Unstructured) {
		c.SetAnnotations(map[string]string{clusterv1.PausedAnnotation: ""})
	}
	for name, c := range map[string]struct {
		cluster *unstructured.Unstructured
		noted   string // The Cluster UID recorded on the generated ClusterEndpoint.
		want    string // The Cluster's expected host.
		mirror  string // The ClusterEndpoint's expected host, Cluster UID, source, owner and reason.
	}{
		"same UID":                       {clusterWith("", 0), "cluster-uid", "old.example.com", "old.example.com cluster-uid InfraCluster before LegacyEndpoint"},
		"new UID":                        {clusterWith("", 0), "uid-before", "", ""},
		"no recorded UID":                {clusterWith("", 0), "", "", ""},
		"new UID, different endpoint":    {clusterWith("new.example.com", 6443), "uid-before", "new.example.com", "new.example.com cluster-uid Cluster cluster-uid Surfaced"},
		"new UID, same endpoint":         {clusterWith("old.example.com", 6443, infra), "uid-before", "old.example.com", "old.example.com cluster-uid InfraCluster its-uid LegacyEndpoint"},
		"no recorded UID, same endpoint": {clusterWith("old.example.com", 6443, infra), "", "old.example.com", "old.example.com cluster-uid InfraCluster its-uid LegacyEndpoint"},
		"new UID, no InfraCluster":       {clusterWith("old.example.com", 6443), "uid-before", "old.example.com", "old.example.com cluster-uid InfraCluster cluster-uid LegacyEndpoint"},
		"new UID, paused":                {clusterWith("", 0, pausedNow), "uid-before", "", "old.example.com uid-before InfraCluster before Pending"},
	} {
		t.Run(name, func(t *testing.T) {
			generatedEndpoint := endpointAt(key.Name, key.Name, "old.example.com")
			generatedEndpoint.Annotations = map[string]string{clusterv1.GeneratedFromAnnotation: "InfraCluster"}
			generatedEndpoint.OwnerReferences = []metav1.OwnerReference{{APIVersion: infrastructure + "/v1beta1", Kind: "Metal3Cluster", Name: "mine", UID: "before"}}
			if c.noted != "" {
				generatedEndpoint.Annotations[clusterv1.GeneratedForAnnotation] = c.noted
			}
			r, hub := newTestReconciler(t, interceptor.Funcs{}, c.cluster, generatedEndpoint, metal("old.example.com"))
			for range 2 {
				if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
					t.Fatal(err)
				}
			}
			if err := hub.Get(t.Context(), key, c.cluster); err != nil {
				t.Fatal(err)
			}
			if got := contract.Endpoint(c.cluster).Host; got != c.want {
				t.Errorf("Cluster host = %q, want %q", got, c.want)
			}
			got := ""
			e := &clusterv1.ClusterEndpoint{}
			if err := hub.Get(t.Context(), key, e); client.IgnoreNotFound(err) != nil {
				t.Fatal(err)
			} else if err == nil {
				cond := meta.FindStatusCondition(e.Status.Conditions, clusterv1.ConditionSurfaced)
				got = strings.Join([]string{
					e.Spec.Host, e.Annotations[clusterv1.GeneratedForAnnotation], e.Annotations[clusterv1.GeneratedFromAnnotation], string(e.OwnerReferences[0].UID), cond.Reason,
				}, " ")
				if len(e.OwnerReferences) != 1 {
					t.Errorf("got owners %+v, want exactly one", e.OwnerReferences)
				}
			}
			if got != c.mirror {
				t.Errorf("generated ClusterEndpoint = %q, want %q", got, c.mirror)
			}
		})
	}
}

func TestNoWritesInSteadyState(t *testing.T) {
	writes := 0
	count := interceptor.Funcs{
		Patch: func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
			writes++
			return c.Patch(ctx, o, p, opts...)
		},
		SubResourcePatch: func(ctx context.Context, c client.Client, sub string, o client.Object, p client.Patch, opts ...client.SubResourcePatchOption) error {
			writes++
			return c.SubResource(sub).Patch(ctx, o, p, opts...)
		},
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.CreateOption) error {
			writes++
			return c.Create(ctx, o, opts...)
		},
		Delete: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.DeleteOption) error {
			writes++
			return c.Delete(ctx, o, opts...)
		},
	}
	r, _ := newTestReconciler(t, count, clusterWith("old.example.com", 6443), endpointAt("a", key.Name, "a.example.com"), endpointAt("b", key.Name, "b.example.com"))
	for i := range 3 {
		if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			if writes != 2 {
				t.Errorf("got %d writes, want one per ClusterEndpoint", writes)
			}
			writes = 0
		}
	}
	if writes != 0 {
		t.Errorf("got %d writes in steady state, want 0", writes)
	}
}
