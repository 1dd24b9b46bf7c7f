package service

import (
	"cmp"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
)

// Desired is the desired hub state for a Service.
type Desired struct {
	servicespec.Request
	// Pods are the targets if Spec selects Pods; see BuildForPods.
	Pods []v1alpha1.Target

	forwarding    forwarding
	tunneledPorts []syncer.TargetPort
}

// LoadBalancer returns the desired hub object. If the Service names no class, an existing
// LoadBalancer keeps its class and a new one gets defaultClass.
func (w Desired) LoadBalancer(name string, existing *clusterv1.LoadBalancer, defaultClass string) *clusterv1.LoadBalancer {
	w.Spec.ClassName = cmp.Or(w.Spec.ClassName, deref(existing).Spec.ClassName, defaultClass)
	return syncer.LoadBalancer(name, w.Annotations, w.Spec)
}

func deref[T any](p *T) T {
	if p == nil {
		var zero T
		return zero
	}
	return *p
}
