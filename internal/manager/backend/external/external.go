// Package external is the backend for classes with spec.hooksOnly. Another system runs the load balancer,
// and Fairlead only delays a Machine's deletion until that system annotates it as drained. Start reading at
// [Backend.Targets], whose observer reads those annotations.
package external

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
)

// Backend implements backend.Backend for load balancers that another system runs. It creates no
// resources.
type Backend struct{}

// Type implements backend.Backend.
func (Backend) Type() translate.BackendType { return translate.BackendExternal }

// Claim implements backend.Backend.
func (Backend) Claim(*backend.Request) backend.Claim { return backend.ClaimNone }

// Ensure reports the LoadBalancer as ready, with the address in spec.endpoint.
func (Backend) Ensure(_ context.Context, req *backend.Request) (backend.Status, error) {
	ref := req.Class.Spec.HooksOnly.InfrastructureRef
	s := backend.Status{
		Allocated:  backend.Met(clusterv1.ReasonExternallyManaged, fmt.Sprintf("the address is assigned by the controller of %s %s", ref.Kind, ref.Name)),
		Programmed: backend.Met(clusterv1.ReasonExternallyManaged, fmt.Sprintf("%s %s is managed externally, and Fairlead does not check its status", ref.Kind, ref.Name)),
		Ports:      req.PortStatuses(nil),
	}
	if e := req.LoadBalancer.Spec.Endpoint; e != nil && e.Host != "" {
		s.Addresses = append(s.Addresses, backend.AddressOf(e.Host))
	}
	return s, nil
}

// Release implements backend.Backend.
func (Backend) Release(context.Context, *backend.Request) (backend.Wait, error) {
	return backend.Wait{}, nil
}

// Delete implements backend.Backend.
func (Backend) Delete(context.Context, *backend.Request) (backend.Wait, error) {
	return backend.Wait{}, nil
}

// Forget implements backend.Backend.
func (Backend) Forget(context.Context, ipam.Ref) error { return nil }

// Targets implements backend.Backend.
func (Backend) Targets(req backend.TargetRequest) backend.TargetObserver {
	ref := req.Class.Spec.HooksOnly.InfrastructureRef
	return &observer{TargetRequest: req, source: fmt.Sprintf("the controller of %s %s", ref.Kind, ref.Name)}
}

// observer reads each target's state from its Machine's annotations. A draining target counts as
// drained if its Machine no longer exists.
type observer struct {
	backend.TargetRequest
	source string
}

func (*observer) State() backend.ObserverState { return backend.ObserverState{} }

func (o *observer) Observe(_ context.Context, g *v1alpha1.TargetGroup, _ func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) targetstate.TargetObservation, error) {
	return func(at int) targetstate.TargetObservation {
		annotations, exists := o.Annotations(g.Spec.Targets[at].UID)
		if !exists && g.IsDraining(at) {
			return targetstate.TargetObservation{Observer: o.source, Drained: true}
		}
		return targetstate.ObserveAnnotations(annotations, o.LoadBalancer.Name, o.source, g.IsDraining(at))
	}, nil
}
