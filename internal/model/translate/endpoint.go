package translate

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// EndpointPublishFailure returns the EndpointPublished condition of l if it says that setting the
// Cluster's control plane endpoint failed. Otherwise, including for an Unknown condition, it
// returns nil.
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

// AwaitsPublication reports whether Fairlead created l for a Cluster that does not have its endpoint yet.
// Nothing refers to the address of such a LoadBalancer, so the address can still be replaced.
func AwaitsPublication(l *clusterv1.LoadBalancer) bool {
	isCluster := func(owner metav1.OwnerReference) bool {
		return owner.Kind == "Cluster" && owner.Name == l.Spec.ClusterName
	}
	return l.Spec.Role == clusterv1.RoleControlPlane && l.Spec.Endpoint == nil && len(l.Spec.Addresses) == 0 &&
		slices.ContainsFunc(l.OwnerReferences, isCluster)
}
