package backend

import (
	"context"
	"errors"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/translate"
)

// RouteBackend is a Backend that serves Routes without a parent LoadBalancer. Every backend that
// declares translate.RoutesWithoutParent must implement it.
type RouteBackend interface {
	// SetupRoutes adds the controllers that implement the Routes to m. They call changed whenever the
	// result of RouteStatus has changed.
	SetupRoutes(m *setup.Manager, changed func(namespace, name string)) error
	// RouteStatus returns the state of the current generation of a Route.
	RouteStatus(*v1alpha1.Route) RouteStatus
}

// RouteStatus is the state of a Route in a RouteBackend.
type RouteStatus struct {
	// Failure says why the Route is not served. It is nil if the Route is served.
	Failure *diagnostic.Problem
	// Degraded lists the parts of the Route that are not served.
	Degraded []diagnostic.Problem
	// Addresses lists the IP addresses or hostnames at which clients reach the Route.
	Addresses []string
}

// ForRoutes returns the backend that serves the Routes of a class, or nil if the class's Routes
// attach to a LoadBalancer or are not supported.
func (r Registry) ForRoutes(class *v1alpha1.LoadBalancerClass) RouteBackend {
	selected := translate.BackendOfClass(class).Type
	for _, b := range r {
		if routes, ok := b.(RouteBackend); ok && b.Type() == selected {
			return routes
		}
	}
	return nil
}

// NoLoadBalancers implements all methods of Backend except Type, for embedding in a backend that
// serves only Routes. A Registry gives the LoadBalancers of such a backend's classes to the default
// backend, which keeps their addresses and reports that the class rejects them.
type NoLoadBalancers struct{}

// Claim implements Backend.
func (NoLoadBalancers) Claim(*Request) Claim { return ClaimNone }

// Ensure implements Backend. It is not called.
func (NoLoadBalancers) Ensure(context.Context, *Request) (Status, error) {
	return Status{}, errors.New("the backend does not serve LoadBalancers")
}

// Release implements Backend.
func (NoLoadBalancers) Release(context.Context, *Request) (Wait, error) { return Wait{}, nil }

// Delete implements Backend.
func (NoLoadBalancers) Delete(context.Context, *Request) (Wait, error) { return Wait{}, nil }

// Forget implements Backend.
func (NoLoadBalancers) Forget(context.Context, ipam.Ref) error { return nil }

// Targets implements Backend. It is not called.
func (NoLoadBalancers) Targets(TargetRequest) TargetObserver { return nil }
