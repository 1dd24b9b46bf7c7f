package translate

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// EndpointPublishFailure returns the EndpointPublished condition of l if it says that setting the Cluster's
// control plane endpoint failed. Otherwise, including for an Unknown condition, it returns nil. Callers use it
// to keep the LoadBalancer from being Ready while its Cluster lacks the endpoint.
func EndpointPublishFailure(l *clusterv1.LoadBalancer) *metav1.Condition {
	c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished)
	switch {
	case c == nil, c.Status != metav1.ConditionFalse, l.Spec.Role != clusterv1.RoleControlPlane:
		return nil
	case c.Reason == clusterv1.ReasonNotPrimary, c.Reason == clusterv1.ReasonNotSupported:
		return nil // This LoadBalancer is not expected to publish an endpoint.
	}
	return c
}

// IsAddressFailure reports whether a reason of the Degraded condition means that clients cannot reach the
// load balancer's address.
func IsAddressFailure(reason string) bool {
	return reason == clusterv1.ReasonDuplicateAddress || reason == clusterv1.ReasonNotAnnounced
}

// AddressFailure returns the message of l's Degraded condition if IsAddressFailure applies, and otherwise "".
func AddressFailure(l *clusterv1.LoadBalancer) string {
	c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionDegraded)
	if c == nil || c.Status != metav1.ConditionTrue || !IsAddressFailure(c.Reason) {
		return ""
	}
	return c.Message
}

// AwaitsPublication reports whether l is to provide the endpoint of a Cluster that has none yet, and requests
// no address. Nothing refers to the address of such a LoadBalancer, so the address can still be replaced.
func AwaitsPublication(l *clusterv1.LoadBalancer) bool {
	if len(l.Spec.Addresses) > 0 {
		return false
	}
	if l.Annotations[v1alpha1.AnnotationAwaitsPublication] == "true" {
		return true
	}
	if l.Spec.Role != clusterv1.RoleControlPlane || l.Spec.ClusterName == "" || l.Spec.Endpoint != nil {
		return false
	}

	// A Cluster's other LoadBalancers never get a spec.endpoint, and one that serves it as an alternate needs none.
	isUndecided := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished) == nil
	return isUndecided || EndpointPublishFailure(l) != nil
}
