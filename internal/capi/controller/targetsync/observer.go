package targetsync

import (
	"context"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backend"
	rules "fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/diag"
)

// observer returns the source of a LoadBalancer's target status, and a problem if its backend is unknown.
func (r *Reconciler) observer(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, annotations func(uid string) (map[string]string, bool)) (backend.TargetObserver, *diag.Problem) {
	if r.Elsewhere != nil {
		return elsewhere{r.Elsewhere}, nil
	}
	o, known := r.Backends.Targets(backend.TargetRequest{LoadBalancer: l, Class: class, Annotations: annotations})
	switch {
	case known:
		return o, nil
	case class != nil:
		return o, diag.Problemf(clusterv1.ReasonNotSupported, "class %q has neither proxies, a Service nor a template, so that nobody can be asked: use one that has", class.Name)
	case l.Spec.ClassName == "":
		return o, &diag.Problem{Reason: clusterv1.ReasonNoClass, Message: "no class is named, so that it isn't known which proxies are to be asked: set spec.className"}
	}
	return o, diag.Problemf(clusterv1.ReasonClassNotFound, "class %q doesn't exist, so that it isn't known which proxies are to be asked: create it, or mend spec.className", l.Spec.ClassName)
}

// Elsewhere speaks for the proxies of a hub that is another cluster than the Machines'. It is safe for concurrent use, and wakes
// LoadBalancers through the Queue.
type Elsewhere interface {
	// Sees returns what the hub says of the targets of a TargetGroup that is here, each by its place. since is the generation in
	// which one was first seen as it stands there now: what the hub says of an earlier one is of another time.
	Sees(ctx context.Context, g *v1alpha1.TargetGroup, since func(*v1alpha1.Target) int64) (func(at int) rules.Sight, error)
}

// elsewhere is the witness of LoadBalancers that the proxies of such a hub serve. A hub that can't be reached is no reason to
// stand still: it just has no new word.
type elsewhere struct{ hub Elsewhere }

func (e elsewhere) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entered func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) rules.Sight, error) {
	return e.hub.Sees(ctx, g, func(t *v1alpha1.Target) int64 { return entered(t).Generation })
}

func (elsewhere) State() backend.ObserverState { return backend.ObserverState{} }
