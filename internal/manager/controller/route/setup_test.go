package route

import (
	"log/slog"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestLoadBalancerEnqueuesOnlyItsRoutes(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	route := func(namespace, name, class, parent string) *v1alpha1.Route {
		return &v1alpha1.Route{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
			Spec:       v1alpha1.RouteSpec{ClassName: class, LoadBalancer: parent},
		}
	}
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "edge"}}
	class.Spec.Proxy = &v1alpha1.ClassProxy{Pool: "edge"}
	class.Spec.Ingress = &v1alpha1.ClassIngress{SharedLoadBalancer: "shared"}
	hub := fake.NewClientBuilder().
		WithScheme(scheme).
		WithIndex(&v1alpha1.Route{}, sharedByClass, sharedClassOf).
		WithObjects(
			class,
			route("a", "on-shared", "edge", ""),
			route("a", "on-own", "edge", "shared"),
			route("b", "other-class", "edge-2", ""),
			route(v1alpha1.SystemNamespace, "on-global", "edge", "global"),
		).
		Build()
	routes := mapper{client: hub, logger: slog.New(slog.DiscardHandler)}

	for want, parent := range map[string]metav1.ObjectMeta{
		"on-shared": {Namespace: v1alpha1.SystemNamespace, Name: "shared"},
		"on-global": {Namespace: v1alpha1.SystemNamespace, Name: "global"},
		"on-own":    {Namespace: "a", Name: "shared"},
	} {
		l := &clusterv1.LoadBalancer{ObjectMeta: parent}
		l.Spec.ClassName = class.Name
		l.Spec.Ports = []clusterv1.Port{{Port: 80, Mode: clusterv1.ModeHTTP}}

		if got := routes.ofParent(t.Context(), l); len(got) != 1 || got[0].Name != want {
			t.Errorf("%s/%s: got the requests %v, want one for %s", l.Namespace, l.Name, got, want)
		}
	}
}

func TestProxyChangeEnqueuesOnlyRoutesThatWaitForItsPool(t *testing.T) {
	r := New(nil, proxytracker.New(proxytracker.Options{}), kube.NewVersions(), nil)
	for _, pool := range []string{"edge", "edge-2"} {
		key := types.NamespacedName{Name: pool}
		r.markWaiting(key)
		r.awaitPool(key, pool)
	}

	got := r.waitingFor(map[string]struct{}{"edge": {}})
	if want := []types.NamespacedName{{Name: "edge"}}; !slices.Equal(got, want) {
		t.Errorf("got the Routes %v, want %v", got, want)
	}
}
