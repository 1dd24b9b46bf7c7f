package translate

import (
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
