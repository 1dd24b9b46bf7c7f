package service

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
)

// takeOver requests exactly the addresses that another load balancer, such as MetalLB, has published in the status of
// s, so that Fairlead can serve them without a change for clients.
func (w *Desired) takeOver(s *v1.Service) {
	w.Annotations[v1alpha1.AnnotationTakenOver] = "true"

	addresses := serviceclaim.PublishedIPs(s, serviceclaim.InStatus)
	w.Spec.Addresses = addresses[:min(len(addresses), servicespec.MaxPublished)]
	w.Spec.PublishedAddresses = w.Spec.Addresses
	if len(w.Spec.AddressPools) == 0 {
		w.Spec.AddressPools = commalist.Split(s.Annotations[servicespec.MetalLBPoolAnnotation])
	}
}

// adoptsAddresses reports whether the agent is about to manage a status.loadBalancer that another controller wrote,
// as in a migration. The agent then records those addresses in an annotation, so that Cleanup leaves them in place.
func adoptsAddresses(s *v1.Service, at serviceclaim.PublishMode) bool {
	if at != serviceclaim.InStatus || len(s.Status.LoadBalancer.Ingress) == 0 {
		return false
	}
	isNew := !serviceclaim.HasOwnerAnnotation(s) && !serviceclaim.HasCondition(s)
	return isNew || slices.Contains(s.Finalizers, serviceclaim.OwnFinalizer)
}
