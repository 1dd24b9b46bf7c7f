package service

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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

// foreignIngress returns the entries in the status of s that another load balancer assigned, as before a
// migration. They stay when the agent stops managing s. It omits the fields that the agent adds, such as
// ipMode, so that kube-proxy accepts their traffic again.
func foreignIngress(s *v1.Service) []v1.LoadBalancerIngress {
	adopted := commalist.Split(s.Annotations[v1alpha1.AnnotationAdoptedAddresses])

	var foreign []v1.LoadBalancerIngress
	for _, i := range s.Status.LoadBalancer.Ingress {
		if isForeignVIP(s, i) || slices.Contains(adopted, cmp.Or(i.IP, i.Hostname)) {
			foreign = append(foreign, v1.LoadBalancerIngress{IP: i.IP, Hostname: i.Hostname})
		}
	}
	return foreign
}

// isForeignVIP reports whether i has the default ipMode although the agent did not publish it that way.
func isForeignVIP(s *v1.Service, i v1.LoadBalancerIngress) bool {
	return isVIP(i) && !slices.Contains(commalist.Split(s.Annotations[v1alpha1.AnnotationDirectAddresses]), i.IP)
}

func isVIP(i v1.LoadBalancerIngress) bool { return deref(i.IPMode) == v1.LoadBalancerIPModeVIP }

// IsUnserved reports whether the agent has reported that it does not serve s, and has published no address.
func IsUnserved(s *v1.Service) bool {
	if !serviceclaim.HasCondition(s) || shownCondition(s).Status == metav1.ConditionTrue {
		return false
	}
	if slices.Contains(s.Finalizers, serviceclaim.OwnFinalizer) {
		return len(serviceclaim.PublishedIngress(s, serviceclaim.InAnnotation)) == 0
	}

	shown := s.Status.LoadBalancer.Ingress
	isServed := func(i v1.LoadBalancerIngress) bool { return i.IP != "" && !isForeignVIP(s, i) }
	return len(foreignIngress(s)) == len(shown) && !slices.ContainsFunc(shown, isServed)
}
