package multicluster

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestTenantEnqueuesOnlyServicesOfItsNamespace(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	namespaceOf := func(o client.Object) []string { return []string{o.(*v1alpha1.Tenant).NamespaceName()} }
	hub := fake.NewClientBuilder().WithScheme(scheme).WithIndex(&v1alpha1.Tenant{}, kube.TenantByNamespace, namespaceOf)
	for _, name := range []string{"eu", "us"} {
		service := &v1alpha1.MultiClusterService{ObjectMeta: metav1.ObjectMeta{Name: name}}
		service.Spec.Members = []v1alpha1.Member{{MemberReference: v1alpha1.MemberReference{Tenant: name}}}
		hub.WithObjects(service, &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}})
	}
	servicesOf := servicesOfTenant(&setup.Manager{Client: hub.Build()})

	for _, name := range []string{"eu", "rival"} {
		tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.TenantSpec{Namespace: "eu"}}
		if got := servicesOf(t.Context(), tenant); len(got) != 1 || got[0].Name != "eu" {
			t.Errorf("Tenant %s: got the requests %v, want one for eu", name, got)
		}
	}
}
