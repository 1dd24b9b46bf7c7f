package class

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestClassWarnsOfUnusableSharedLoadBalancer(t *testing.T) {
	scheme := runtime.NewScheme()
	scheme.AddKnownTypes(clusterv1.GroupVersion, &clusterv1.LoadBalancer{})
	shared := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "ingress"}}
	shared.Spec.ClassName = "edge"
	r := &Reconciler{Client: fake.NewClientBuilder().WithScheme(scheme).WithObjects(shared).Build()}

	for _, c := range []struct {
		class, shared string
		wantWarning   bool
	}{
		{class: "edge"},
		{class: "edge", shared: "ingress"},
		{class: "edge", shared: "missing", wantWarning: true},
		{class: "edge-2", shared: "ingress", wantWarning: true},
	} {
		class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: c.class}}
		class.Spec.Ingress = &v1alpha1.ClassIngress{SharedLoadBalancer: c.shared}

		warning, err := r.sharedLoadBalancerWarning(t.Context(), class)
		if err != nil || (warning != "") != c.wantWarning {
			t.Errorf("%+v: got %q, %v", c, warning, err)
		}
	}
}
