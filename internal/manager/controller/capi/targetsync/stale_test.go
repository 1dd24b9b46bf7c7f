package targetsync

import (
	"context"
	"log/slog"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/backend/proxy"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterendpoint"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

var machineKind = schema.GroupVersionKind{Group: "cluster.x-k8s.io", Version: "v1beta2", Kind: "Machine"}

// staleClient reads from a separate, stale cache and writes to the API server.
type staleClient struct {
	client.Client
	cache client.Client
}

func (l staleClient) Get(ctx context.Context, key client.ObjectKey, o client.Object, opts ...client.GetOption) error {
	return l.cache.Get(ctx, key, o, opts...)
}

func (l staleClient) List(ctx context.Context, list client.ObjectList, opts ...client.ListOption) error {
	return l.cache.List(ctx, list, opts...)
}

// oneCluster is a ClusterReader that always finds an active Cluster.
type oneCluster struct{}

func (oneCluster) ServedKind(string) (schema.GroupVersionKind, error) { return machineKind, nil }

func (oneCluster) GetClusterInfo(context.Context, types.NamespacedName) (clusterendpoint.ClusterInfo, error) {
	return clusterendpoint.ClusterInfo{Found: true}, nil
}

// A drained target starts serving again, and its Machine is deleted while the cache still shows it
// as drained. The hook that blocks the Machine's deletion must stay.
func TestStaleCacheDoesNotRemoveHook(t *testing.T) {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{clusterv1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	scheme.AddKnownTypeWithName(machineKind, &unstructured.Unstructured{})
	scheme.AddKnownTypeWithName(machineKind.GroupVersion().WithKind("MachineList"), &unstructured.UnstructuredList{})
	hook := targetstate.HookKey(clusterv1.HookPreDrain, "api")
	l := &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "api", UID: "l", Finalizers: []string{clusterv1.TargetCleanupFinalizer}},
		Spec:       clusterv1.LoadBalancerSpec{ClassName: "edge", ClusterName: "prod", Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"pool": "api"}}},
	}
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "edge"}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}}}
	group := func(generation int64, version string, state v1alpha1.TargetState) *v1alpha1.TargetGroup {
		return &v1alpha1.TargetGroup{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: "ns", Name: machines.GroupName("api", 0), UID: "g", Generation: generation, ResourceVersion: version,
				Labels: map[string]string{v1alpha1.LabelLoadBalancerName: "api", v1alpha1.LabelGeneratedFrom: string(targetstate.Machines), v1alpha1.LabelCluster: "prod"},
			},
			Spec: v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "a", UID: "a", Addresses: []string{"10.0.0.1"}, State: state}}},
		}
	}
	machine := func() *unstructured.Unstructured {
		m := &unstructured.Unstructured{}
		m.SetGroupVersionKind(machineKind)
		m.SetNamespace("ns")
		m.SetName("a")
		m.SetUID("a")
		m.SetLabels(map[string]string{targetstate.ClusterNameLabel: "prod", "pool": "api"})
		m.SetFinalizers([]string{"cluster-api"})
		m.SetAnnotations(map[string]string{targetstate.NameAnnotation: "api", targetstate.StatusAnnotation: string(targetstate.Adding), hook: targetstate.HookValue})
		return m
	}
	for name, c := range map[string]struct {
		live  *v1alpha1.TargetGroup
		stays bool
	}{
		"serving again":  {group(8, "80", v1alpha1.TargetServing), true},
		"still draining": {group(7, "7", v1alpha1.TargetDraining), false},
	} {
		t.Run(name, func(t *testing.T) {
			build := func(g *v1alpha1.TargetGroup) client.Client {
				return fake.NewClientBuilder().WithScheme(scheme).WithStatusSubresource(&clusterv1.LoadBalancer{}).WithObjects(l.DeepCopy(), class.DeepCopy(), g, machine()).
					WithIndex(&v1alpha1.Tenant{}, kube.TenantByNamespace, func(o client.Object) []string { return []string{o.(*v1alpha1.Tenant).NamespaceName()} }).Build()
			}
			cache, server := build(group(7, "7", v1alpha1.TargetDraining)), build(c.live)
			for _, cl := range []client.Client{cache, server} { // The cache does see the Machine's deletion.
				if err := cl.Delete(t.Context(), machine()); err != nil {
					t.Fatal(err)
				}
			}
			gone := &proxystate.Proxy{Name: "edge-1", Pool: "edge", InstanceID: "b", Live: true, Renewed: true, Reported: true, ReportsCurrent: true, Applied: proxystate.Vector{proxystate.TargetGroups: 70}}
			gone.Reports = map[string]*v1alpha1.ProxyReport{"ns": {Targets: []v1alpha1.ReportedTarget{{GroupUID: "g", TargetUID: "a", Address: "10.0.0.1", State: v1alpha1.ReportedGone}}}}
			quiet := slog.New(slog.DiscardHandler)
			r := New(Options{
				Logger: quiet, Client: staleClient{server, cache}, Cache: cache, Reader: server, Clusters: oneCluster{}, Versions: kube.NewVersions(), Now: time.Now,
				ProxyTracker: proxytracker.New(proxytracker.Options{Logger: quiet, Now: time.Now}),
				Backends: backend.Registry{proxy.New(proxy.Options{
					Tracker: proxytracker.New(proxytracker.Options{Logger: quiet, Now: time.Now}),
					ProxiesFor: func(context.Context, *v1alpha1.TargetGroup) ([]*proxystate.Proxy, error) {
						return []*proxystate.Proxy{gone}, nil
					},
				})},
			})
			r.SetWatched(targetstate.Machines, machineKind)
			_, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: types.NamespacedName{Namespace: "ns", Name: "api"}})
			m := machine()
			if e := server.Get(t.Context(), client.ObjectKeyFromObject(m), m); e != nil {
				t.Fatal(e)
			}
			if _, stays := m.GetAnnotations()[hook]; stays != c.stays {
				t.Errorf("hook present = %v, want %v; annotations %v, error %v", stays, c.stays, m.GetAnnotations(), err)
			}
		})
	}
}
