package clitest

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/model/targetstate"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// FakeHub returns a fake hub that serves the given Cluster API kinds and contains objects.
func FakeHub(t *testing.T, kinds []string, objects ...client.Object) *inspect.Hub {
	t.Helper()
	scheme := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(coordinationv1.AddToScheme, clusterv1.AddToScheme, corev1.AddToScheme, v1alpha1.AddToScheme)
	if err := builder.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	for _, kind := range ClusterAPIKinds() {
		scheme.AddKnownTypeWithName(clusterAPIKind(kind), &unstructured.Unstructured{})
		scheme.AddKnownTypeWithName(clusterAPIKind(kind+"List"), &unstructured.UnstructuredList{})
	}

	mapper := meta.NewDefaultRESTMapper(nil)
	for _, kind := range kinds {
		mapper.Add(clusterAPIKind(kind), meta.RESTScopeNamespace)
	}
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Node"), meta.RESTScopeRoot)
	mapper.Add(coordinationv1.SchemeGroupVersion.WithKind("Lease"), meta.RESTScopeNamespace)
	mapper.Add(v1alpha1.GroupVersion.WithKind("TargetGroup"), meta.RESTScopeNamespace)
	mapper.Add(clusterv1.GroupVersion.WithKind("LoadBalancer"), meta.RESTScopeNamespace)

	return &inspect.Hub{Client: fake.NewClientBuilder().WithScheme(scheme).WithRESTMapper(mapper).WithObjects(objects...).Build()}
}

// ClusterAPIKinds returns the kinds that a hub with Cluster API serves.
func ClusterAPIKinds() []string { return []string{"Machine", "Cluster"} }

func clusterAPIKind(kind string) schema.GroupVersionKind {
	return schema.GroupVersionKind{Group: "cluster.x-k8s.io", Version: "v1beta2", Kind: kind}
}

// ClusterAPIObject returns a Cluster API object of the Cluster clusters/prod.
func ClusterAPIObject(kind, name string, annotations map[string]string) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	u.SetGroupVersionKind(clusterAPIKind(kind))
	u.SetNamespace("clusters")
	u.SetName(name)
	u.SetAnnotations(annotations)
	u.SetLabels(map[string]string{targetstate.ClusterNameLabel: "prod"})
	return u
}

// NodeNamed returns a Node with the given load balancer status annotation.
func NodeNamed(name, status string) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID("uid-" + name), Annotations: map[string]string{targetstate.StatusAnnotation: status, "example.com/x": "y"}}}
}

// GetNode reads a Node from h.
func GetNode(t *testing.T, h *inspect.Hub, name string) *corev1.Node {
	t.Helper()
	n := &corev1.Node{}
	if err := h.Client.Get(t.Context(), types.NamespacedName{Name: name}, n); err != nil {
		t.Fatal(err)
	}
	return n
}

// MirroredLoadBalancer returns a LoadBalancer with the finalizers and annotation that an agent adds
// with --management.
func MirroredLoadBalancer(name string, change func(*clusterv1.LoadBalancer)) *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "clusters", Name: name, Finalizers: []string{"example.com/x", clusterv1.MirrorFinalizer, clusterv1.TargetCleanupFinalizer}, Annotations: map[string]string{clusterv1.HubUIDAnnotation: "hub"},
		},
		Spec: clusterv1.LoadBalancerSpec{ClusterName: "prod"},
	}
	if change != nil {
		change(l)
	}
	return l
}
