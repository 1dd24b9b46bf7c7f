package service

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// metalLBPoolAnnotation is where MetalLB records the pool of a Service's addresses.
const metalLBPoolAnnotation = "metallb.io/ip-allocated-from-pool"

// TakesOver reports whether Fairlead serves addresses that another controller assigns to s. That
// controller keeps status.loadBalancer and its allocation, so it can resume at any time.
func (f Filter) TakesOver(s *v1.Service) bool {
	if s.Spec.Type != v1.ServiceTypeLoadBalancer || s.Labels[v1alpha1.LabelTakeOver] != "true" {
		return false
	}
	_, primary := f.primaryClass(s)
	return !primary && len(publishedIPs(s, InStatus)) > 0
}

// takeOver requests exactly the addresses in the status of s.
func (w *Desired) takeOver(s *v1.Service) {
	w.Annotations[v1alpha1.AnnotationTakenOver] = "true"

	addresses := publishedIPs(s, InStatus)
	w.Spec.Addresses = addresses[:min(len(addresses), maxPublished)]
	w.Spec.PublishedAddresses = w.Spec.Addresses
	if len(w.Spec.AddressPools) == 0 {
		w.Spec.AddressPools = SplitList(s.Annotations[metalLBPoolAnnotation])
	}
}

// adoptsAddresses reports whether the agent is about to manage a status that another controller wrote.
func adoptsAddresses(s *v1.Service, at PublishMode) bool {
	if at != InStatus || len(s.Status.LoadBalancer.Ingress) == 0 {
		return false
	}
	isNew := !HasOwnerAnnotation(s) && !HasCondition(s)
	return isNew || slices.Contains(s.Finalizers, OwnFinalizer)
}

// foreignIngress returns the entries in the status of s that Fairlead did not assign, without the
// fields that the agent adds. kube-proxy then accepts their traffic again.
func foreignIngress(s *v1.Service) []v1.LoadBalancerIngress {
	adopted := SplitList(s.Annotations[v1alpha1.AnnotationAdoptedAddresses])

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
	return isVIP(i) && !slices.Contains(SplitList(s.Annotations[v1alpha1.AnnotationDirectAddresses]), i.IP)
}

func isVIP(i v1.LoadBalancerIngress) bool { return deref(i.IPMode) == v1.LoadBalancerIPModeVIP }

// IsUnserved reports whether the agent has reported that it does not serve s, and has published no address.
func IsUnserved(s *v1.Service) bool {
	if !HasCondition(s) || shownCondition(s).Status == metav1.ConditionTrue {
		return false
	}
	if slices.Contains(s.Finalizers, OwnFinalizer) {
		return len(PublishedIngress(s, InAnnotation)) == 0
	}

	shown := s.Status.LoadBalancer.Ingress
	isServed := func(i v1.LoadBalancerIngress) bool { return i.IP != "" && !isForeignVIP(s, i) }
	return len(foreignIngress(s)) == len(shown) && !slices.ContainsFunc(shown, isServed)
}
