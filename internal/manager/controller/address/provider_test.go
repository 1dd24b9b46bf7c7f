package address

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

var providerKind = schema.GroupVersionKind{Group: "infrastructure.cluster.x-k8s.io", Version: "v1", Kind: "FooLoadBalancer"}

func providerMapper() meta.RESTMapper {
	mapper := meta.NewDefaultRESTMapper([]schema.GroupVersion{providerKind.GroupVersion()})
	mapper.Add(providerKind, meta.RESTScopeNamespace)
	return mapper
}

// A LoadBalancer whose finalizer was removed disappears before its provider object.
func TestOrphanedAddressOutlastsProviderObject(t *testing.T) {
	tenant := &v1alpha1.Tenant{}
	tenant.DeletionTimestamp = new(metav1.Now())
	tenant.Finalizers = []string{"f"}
	address := &v1alpha1.Address{}
	address.Annotations = map[string]string{v1alpha1.AnnotationImplementedBy: providerKind.GroupKind().String() + "/web"}
	s := newFixture(t, tenant, address)

	object := &unstructured.Unstructured{}
	object.SetGroupVersionKind(providerKind)
	object.SetNamespace(tenant.NamespaceName())
	object.SetName("web")
	object.SetAnnotations(map[string]string{v1alpha1.AnnotationClonedFromTemplate: "default"})
	object.SetFinalizers([]string{"example.com/provider"})
	if err := s.hub.Create(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	if phase := s.reconcileOnce().Spec.Phase; phase != v1alpha1.AddressAllocated {
		t.Fatalf("the Address has phase %s while the provider object exists", phase)
	}

	if err := s.hub.Get(t.Context(), client.ObjectKeyFromObject(object), object); err != nil {
		t.Fatal(err)
	}
	object.SetFinalizers(nil)
	if err := s.hub.Update(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	if phase := s.reconcileOnce().Spec.Phase; phase != v1alpha1.AddressReleasing {
		t.Errorf("the Address has phase %s after the provider has finished", phase)
	}
}
