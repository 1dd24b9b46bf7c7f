package gateway_test

import (
	"errors"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const gatewaySpec = `spec: {gatewayClassName: fairlead, listeners: [{name: http, protocol: HTTP, port: 80}]}`

var (
	errInvalid     = apierrors.NewInvalid(schema.GroupKind{Kind: "Route"}, "shop", nil)
	errForbidden   = apierrors.NewForbidden(schema.GroupResource{Resource: "routes"}, "shop", errors.New("denied"))
	errUnreachable = errors.New("connection refused")
)

// shop is where most scenarios begin: a running source that serves the Service "web" through the
// HTTPRoute "shop" and the Gateway "edge".
type shop struct {
	*fixture
	class   *gwv1.GatewayClass
	gateway *gwv1.Gateway
	route   *gwv1.HTTPRoute
	service *v1.Service
}

func newShop(f *fixture) *shop {
	s := &shop{
		fixture: f,
		class:   &gwv1.GatewayClass{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}},
		gateway: &gwv1.Gateway{},
		route:   &gwv1.HTTPRoute{},
		service: &v1.Service{},
	}
	f.start()
	f.create(s.service, "web", `spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}`)
	f.create(s.gateway, "edge", gatewaySpec)
	f.create(s.route, "shop", `spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}]}]}`)
	return s
}

// loadBalancer returns the only LoadBalancer in the hub, or nil.
func (s *shop) loadBalancer() *clusterv1.LoadBalancer {
	s.Helper()
	all := s.list(s.hub, &clusterv1.LoadBalancerList{})
	if len(all) > 1 {
		s.Fatalf("got %d LoadBalancers, want at most one", len(all))
	}
	if len(all) == 0 {
		return nil
	}
	return all[0].(*clusterv1.LoadBalancer)
}

// hubRoute returns the Route with an origin such as HTTPRoute/shop/shop, or nil.
func (s *shop) hubRoute(origin string) *v1alpha1.Route {
	for _, o := range s.list(s.hub, &v1alpha1.RouteList{}) {
		if o.GetAnnotations()[v1alpha1.AnnotationOrigin] == origin {
			return o.(*v1alpha1.Route)
		}
	}
	return nil
}

// servedRoute returns the Route for the HTTPRoute, or nil.
func (s *shop) servedRoute() *v1alpha1.Route { return s.hubRoute("HTTPRoute/shop/shop") }

// expectGateway checks a condition of the Gateway against a string such as "False/Pending".
func (s *shop) expectGateway(kind, want string, inMessage ...string) {
	s.Helper()
	s.refresh(s.gateway)
	s.expectCondition(s.gateway.Status.Conditions, kind, want, inMessage)
}

// expectRoute is like expectGateway, for the first parent of the HTTPRoute.
func (s *shop) expectRoute(kind, want string, inMessage ...string) {
	s.Helper()
	s.refresh(s.route)
	s.expectCondition(s.route.Status.Parents[0].Conditions, kind, want, inMessage)
}

func (s *shop) expectCondition(conditions []metav1.Condition, kind, want string, inMessage []string) {
	s.Helper()
	got := meta.FindStatusCondition(conditions, kind)
	if got == nil || string(got.Status)+"/"+got.Reason != want {
		s.Fatalf("got condition %s %+v, want %s", kind, got, want)
	}
	for _, text := range inMessage {
		if !strings.Contains(got.Message, text) {
			s.Errorf("got message %q in condition %s, want it to contain %q", got.Message, kind, text)
		}
	}
}

// failWrites returns faults that fail the writes of the objects of type T.
func failWrites[T client.Object](err error) faults {
	return faults{write: func(o client.Object) error {
		if _, ok := o.(T); ok {
			return err
		}
		return nil
	}}
}

// rejectRoutes returns faults that reject the Routes that match as invalid.
func rejectRoutes(match func(*v1alpha1.RouteSpec) bool) faults {
	return faults{write: func(o client.Object) error {
		if route, ok := o.(*v1alpha1.Route); ok && match(&route.Spec) {
			return errInvalid
		}
		return nil
	}}
}
