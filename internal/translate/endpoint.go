package translate

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// EndpointPublishFailure returns the EndpointPublished condition of a control plane LoadBalancer
// whose endpoint should be set on its Cluster but is not. Otherwise it returns nil, including when
// the status is unknown, for example because RBAC permissions are missing.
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
