package route

import (
	"context"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// staleCache still has a Route that the hub has replaced.
type staleCache struct {
	client.Client
	deleted *v1alpha1.Route
}

func (c staleCache) Get(ctx context.Context, key client.ObjectKey, into client.Object, options ...client.GetOption) error {
	if route, ok := into.(*v1alpha1.Route); ok {
		c.deleted.DeepCopyInto(route)
		return nil
	}
	return c.Client.Get(ctx, key, into, options...)
}

func TestRecreatedRouteDoesNotGetStatusOfItsPredecessor(t *testing.T) {
	scheme := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(v1alpha1.AddToScheme, clusterv1.AddToScheme)
	if err := builder.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	deleted := slowRoute("shop", 1, 0)
	deleted.ResourceVersion = "1"
	recreated := slowRoute("shop", 1, 0)
	recreated.ResourceVersion = "3"
	hub := fake.NewClientBuilder().
		WithScheme(scheme).
		WithObjects(recreated).
		WithStatusSubresource(recreated).
		WithIndex(&v1alpha1.Tenant{}, kube.TenantByNamespace, func(client.Object) []string { return nil }).
		Build()
	r := New(staleCache{Client: hub, deleted: deleted}, proxytracker.New(proxytracker.Options{}), kube.NewVersions(), nil)

	_, err := r.Reconcile(t.Context(), setup.Request(recreated.Namespace, recreated.Name))
	if !apierrors.IsConflict(err) {
		t.Errorf("got the error %v, want a conflict", err)
	}

	if err := hub.Get(t.Context(), client.ObjectKeyFromObject(recreated), recreated); err != nil {
		t.Fatal(err)
	}
	if len(recreated.Status.Conditions) > 0 {
		t.Errorf("the new Route has the conditions %v", recreated.Status.Conditions)
	}
}

func TestRouteNamesWhyItsParentCannotServeIt(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{}
	class.Name = "edge"
	class.Spec.Proxy = &v1alpha1.ClassProxy{Pool: "edge"}
	class.Spec.Ingress = &v1alpha1.ClassIngress{SharedLoadBalancer: "shared"}
	route := &v1alpha1.Route{}
	route.Namespace = "shop"

	for cause, parent := range map[string]*clusterv1.LoadBalancer{
		"does not exist":           nil,
		"does not have class edge": {Spec: clusterv1.LoadBalancerSpec{ClassName: "internal"}},
		"has no HTTP port":         {Spec: clusterv1.LoadBalancerSpec{ClassName: "edge"}},
	} {
		in := inputs{route: route, class: class, parent: parent}
		want := v1alpha1.SystemNamespace + "/shared " + cause + ";"
		if got := in.failure(); got == nil || got.Reason != clusterv1.ReasonNotServed || !strings.Contains(got.Message, want) {
			t.Errorf("got %+v, want NotServed with %q", got, want)
		}
	}
}

func TestRejectedRouteKeepsAddressesUntilBackendReports(t *testing.T) {
	status := &v1alpha1.RouteStatus{Addresses: []string{"192.0.2.1"}}
	in := inputs{
		route:     &v1alpha1.Route{},
		problems:  []lb.Problem{{Effect: lb.Rejected, Reason: clusterv1.ReasonNotSupported}},
		delegated: &backend.RouteStatus{Failure: &diagnostic.Problem{Reason: clusterv1.ReasonWaitingForProxies}},
	}

	if reason := in.describe(status); reason != clusterv1.ReasonNotSupported || len(status.Addresses) != 1 {
		t.Errorf("got the reason %s and the addresses %q, want NotSupported and the previous address", reason, status.Addresses)
	}
}

func TestRejectionDoesNotDependOnWhichProxyAnswersFirst(t *testing.T) {
	parent := &clusterv1.LoadBalancer{}
	parent.Spec.Ports = []clusterv1.Port{{Port: 80, Mode: clusterv1.ModeHTTP}}
	parent.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionReady, Status: metav1.ConditionTrue}}
	in := inputs{route: &v1alpha1.Route{}, class: &v1alpha1.LoadBalancerClass{}, parent: parent}
	first := proxystate.Problem{Reason: clusterv1.ReasonNotSupported, Message: "upgrade edge-1"}
	second := proxystate.Problem{Reason: clusterv1.ReasonNotSupported, Message: "upgrade edge-2"}

	in.proxies = proxystate.Programmed{Serving: []string{"edge-1", "edge-2"}, Problems: []proxystate.Problem{first, second}}
	in.describe(&in.route.Status)

	// The manager has restarted.
	in.proxies = proxystate.Programmed{
		Serving:  []string{"edge-2"},
		Waiting:  []proxystate.Waiting{{Proxy: "edge-1"}},
		Problems: []proxystate.Problem{second},
	}
	in.describe(&in.route.Status)
	if got := in.route.Status.Conditions[0].Message; !strings.Contains(got, "edge-1") {
		t.Errorf("the message has changed to %q", got)
	}
}
