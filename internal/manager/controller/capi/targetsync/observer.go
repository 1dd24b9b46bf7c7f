package targetsync

import (
	"context"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// observer returns the source of health and drain status for a LoadBalancer's targets. It also
// returns a problem if the class is missing or cannot report that status.
func (r *Reconciler) observer(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, annotations func(uid string) (map[string]string, bool)) (backend.TargetObserver, *diagnostic.Problem) {
	if r.RemoteHub != nil {
		return remoteObserver{r.RemoteHub}, nil
	}
	o, known := r.Backends.Targets(backend.TargetRequest{LoadBalancer: l, Class: class, Annotations: annotations})
	switch {
	case known:
		return o, nil
	case class != nil:
		return o, diagnostic.Problemf(clusterv1.ReasonNotSupported, "LoadBalancerClass %q cannot report whether targets are healthy or drained: use a class with a proxy, Service or template backend", class.Name)
	case l.Spec.ClassName == "":
		return o, &diagnostic.Problem{Reason: clusterv1.ReasonNoClass, Message: "cannot determine whether targets are healthy or drained, because the LoadBalancer has no class: set spec.className"}
	}
	return o, diagnostic.Problemf(clusterv1.ReasonClassNotFound, "LoadBalancerClass %q not found: create it, or recreate the LoadBalancer with another class", l.Spec.ClassName)
}

// RemoteHub provides target status from a hub outside the management cluster. It must be safe for
// concurrent use and must enqueue LoadBalancers when their status changes.
type RemoteHub interface {
	// ObserveTargets returns a function that looks up the status that the hub reports for
	// g.Spec.Targets[at]. since must return the generation of g in which a target last changed, so
	// that status from before that change can be ignored.
	ObserveTargets(ctx context.Context, g *v1alpha1.TargetGroup, since func(*v1alpha1.Target) int64) (func(at int) targetstate.TargetObservation, error)
}

// remoteObserver reads target status from a hub in another cluster. While that hub is unreachable,
// reconciliation continues without new status.
type remoteObserver struct{ hub RemoteHub }

func (e remoteObserver) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entered func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) targetstate.TargetObservation, error) {
	return e.hub.ObserveTargets(ctx, g, func(t *v1alpha1.Target) int64 { return entered(t).Generation })
}

func (remoteObserver) State() backend.ObserverState { return backend.ObserverState{} }
