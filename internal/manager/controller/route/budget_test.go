package route

import (
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// slowRoute returns a Route that uses more than half of the time for the requests of its host.
func slowRoute(name string, generation, admittedGeneration int64) *v1alpha1.Route {
	path := &v1alpha1.PathMatch{Type: v1alpha1.PathRegularExpression, Value: "/[ab]*a[ab]{12}c"}
	return &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: name, Generation: generation},
		Spec: v1alpha1.RouteSpec{
			ClassName:    "edge",
			LoadBalancer: "web",
			VirtualHosts: []v1alpha1.VirtualHost{{Rules: []v1alpha1.RouteRule{{Path: path, Backend: "app"}}}},
			Backends:     []v1alpha1.RouteBackend{{Name: "app", Selector: map[string]string{"a": "b"}, Port: 80}},
		},
		Status: v1alpha1.RouteStatus{AdmittedGeneration: admittedGeneration},
	}
}

func TestEditedRouteIsRejectedUntilAnotherMakesRoom(t *testing.T) {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{v1alpha1.AddToScheme, clusterv1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	class := &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: "edge"},
		Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}},
	}
	edited, unchanged := slowRoute("edited", 2, 1), slowRoute("unchanged", 1, 1)

	var requeued []string
	b := &budgets{
		client:     fake.NewClientBuilder().WithScheme(scheme).WithObjects(class, edited, unchanged).Build(),
		requeue:    func(_, name string) { requeued = append(requeued, name) },
		namespaces: map[string]namespaceBudgets{},
	}
	result, err := b.admit(t.Context(), edited, routeOwner{})
	if err != nil {
		t.Fatal(err)
	}
	in := inputs{route: edited, problems: budgetProblems(result)}
	if result.Rejection == "" || in.failure().Reason != clusterv1.ReasonQuotaExceeded {
		t.Fatalf("got the result %+v, want the reason QuotaExceeded", result)
	}

	requeued = nil
	b.forget(client.ObjectKeyFromObject(unchanged))
	if !slices.Equal(requeued, []string{"edited"}) {
		t.Errorf("got the reconciles %v, want one for the Route that now fits", requeued)
	}
}
