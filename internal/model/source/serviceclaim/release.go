package serviceclaim

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// ReleasePatch returns the strategic merge patch that removes the agent's annotations and the given finalizer, which may be empty.
func ReleasePatch(s *v1.Service, finalizer string) map[string]any {
	annotations := map[string]any{v1alpha1.AnnotationLoadBalancer: nil, v1alpha1.AnnotationAdoptedAddresses: nil}
	meta := map[string]any{"uid": s.UID, "annotations": annotations}
	if finalizer != "" {
		meta["$deleteFromPrimitiveList/finalizers"] = []string{finalizer}
	}
	return map[string]any{"metadata": meta}
}

// ClearStatusPatch returns the strategic merge patch that removes the agent's addresses and condition.
// If the agent owns status.loadBalancer, only the entries
// in keep remain there. finalizer is the result of OwnedFinalizer.
func ClearStatusPatch(s *v1.Service, finalizer string, keep []v1.LoadBalancerIngress) map[string]any {
	status := map[string]any{"conditions": []any{map[string]any{"$patch": "delete", "type": feedback.ConditionProgrammed}}}
	if OwnsIngress(s, finalizer) {
		status["loadBalancer"] = map[string]any{"ingress": keep}
	}
	annotations := map[string]any{v1alpha1.AnnotationPublishedAddresses: nil, v1alpha1.AnnotationDirectAddresses: nil}
	return map[string]any{
		"metadata": map[string]any{"uid": s.UID, "annotations": annotations},
		"status":   status,
	}
}

// ForeignIngress returns the entries in the status of s that another load balancer assigned, as before a
// migration. They stay when the agent stops managing s. It omits the fields that the agent adds, such as
// ipMode, so that kube-proxy accepts their traffic again.
func ForeignIngress(s *v1.Service) []v1.LoadBalancerIngress {
	adopted := commalist.Split(s.Annotations[v1alpha1.AnnotationAdoptedAddresses])

	var foreign []v1.LoadBalancerIngress
	for _, i := range s.Status.LoadBalancer.Ingress {
		if IsForeignVIP(s, i) || slices.Contains(adopted, cmp.Or(i.IP, i.Hostname)) {
			foreign = append(foreign, v1.LoadBalancerIngress{IP: i.IP, Hostname: i.Hostname})
		}
	}
	return foreign
}

// IsForeignVIP reports whether i has the default ipMode although the agent did not publish it that way.
func IsForeignVIP(s *v1.Service, i v1.LoadBalancerIngress) bool {
	return IsVIP(i) && !slices.Contains(commalist.Split(s.Annotations[v1alpha1.AnnotationDirectAddresses]), i.IP)
}

// IsVIP reports whether kube-proxy accepts the traffic for an address.
func IsVIP(i v1.LoadBalancerIngress) bool { return ptr.Deref(i.IPMode, "") == v1.LoadBalancerIPModeVIP }

// IsUnserved reports whether the agent has reported that it does not serve s, and has published no address.
func IsUnserved(s *v1.Service) bool {
	if !HasCondition(s) || ShownCondition(s).Status == metav1.ConditionTrue {
		return false
	}
	if slices.Contains(s.Finalizers, OwnFinalizer) {
		return len(PublishedIngress(s, InAnnotation)) == 0
	}

	shown := s.Status.LoadBalancer.Ingress
	isServed := func(i v1.LoadBalancerIngress) bool { return i.IP != "" && !IsForeignVIP(s, i) }
	return len(ForeignIngress(s)) == len(shown) && !slices.ContainsFunc(shown, isServed)
}

// ShownCondition returns the Programmed condition of s, or the zero value.
func ShownCondition(s *v1.Service) metav1.Condition {
	return ptr.Deref(meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed), metav1.Condition{})
}
