package service

import (
	"cmp"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/diag"
)

// classChange is the effect of a Service's class on its existing LoadBalancer.
type classChange struct {
	// name is the class that the LoadBalancer should have, or "" to leave it as it is.
	name string
	// blocked says why the LoadBalancer keeps its class although the Service selects another.
	blocked *diag.Problem
	// recreate is true if the LoadBalancer cannot switch to the class in place.
	recreate bool
}

// classChange compares the class that a Service selects with that of l, which may be nil. A
// LoadBalancer with an address switches only to a usable class, so a typo causes no outage.
func (r *adapter) classChange(asked string, l *clusterv1.LoadBalancer) classChange {
	if l == nil || l.Annotations[v1alpha1.AnnotationClass] == asked {
		return classChange{name: asked}
	}
	name := cmp.Or(asked, r.Defaults.Class())
	if name == l.Spec.ClassName || len(l.Status.Addresses) == 0 {
		return classChange{name: name}
	}
	switch p := r.Defaults.CheckClass(name); {
	case p == nil:
	case p.Reason == clusterv1.ReasonNoClass:
		return classChange{} // The Service selects no class, and there is no default to switch to.
	default:
		return classChange{blocked: p}
	}
	wasProxied, known := r.Defaults.Proxied(l.Spec.ClassName)
	proxied, _ := r.Defaults.Proxied(name)
	return classChange{name: name, recreate: known && !wasProxied || !proxied}
}

// setClass applies c. The LoadBalancer's annotation records the Service's last selection that took effect.
func (w *Desired) setClass(asked string, c classChange, l *clusterv1.LoadBalancer) {
	w.Spec.ClassName = c.name
	switch previous := deref(l).Annotations[v1alpha1.AnnotationClass]; {
	case c.blocked != nil:
		w.Annotations[v1alpha1.AnnotationClass] = previous
		w.Problems = append(w.Problems, Problem{Field: "metadata.annotations[" + v1alpha1.AnnotationClass + "]", Reason: c.blocked.Reason,
			Message: fmt.Sprintf("%s. Meanwhile, the Service keeps its address and class %q", c.blocked.Message, l.Spec.ClassName)})
	case previous != asked:
		w.Annotations[v1alpha1.AnnotationClass] = asked
	}
}
