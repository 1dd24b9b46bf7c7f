package hubname

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// OriginFor returns the origin annotation for the hub objects of a tenant object.
func OriginFor(kind string, key types.NamespacedName) string {
	return v1alpha1.NewOrigin(v1alpha1.OriginKind(kind), key).String()
}

// OriginKey returns the tenant object of the given kind that a hub object was created for.
func OriginKey(kind string, o metav1.Object) (types.NamespacedName, bool) {
	origin := v1alpha1.OriginOf(o)
	if origin.Kind != v1alpha1.OriginKind(kind) {
		return types.NamespacedName{}, false
	}
	return origin.Key(), true
}

// OriginOf returns the origin annotation of a hub object. The TargetGroups of Nodes have the origin "".
func OriginOf(obj metav1.Object) string { return obj.GetAnnotations()[v1alpha1.AnnotationOrigin] }

// CopyConsent copies the annotation that lets MultiClusterServices use a tenant's object to the
// annotations of its hub object, which must not be nil.
func CopyConsent(to map[string]string, from metav1.Object) {
	if names := from.GetAnnotations()[v1alpha1.AnnotationMultiCluster]; names != "" {
		to[v1alpha1.AnnotationMultiCluster] = names
	}
}

// IsForGateways reports whether the agent has written a hub object for Gateway API.
func IsForGateways(o metav1.Object) bool {
	switch v1alpha1.OriginOf(o).Kind {
	case v1alpha1.OriginGateway, v1alpha1.OriginListenerSet, v1alpha1.OriginGatewaySecret, v1alpha1.OriginGatewayService,
		v1alpha1.OriginHTTPRoute, v1alpha1.OriginGRPCRoute, v1alpha1.OriginTLSRoute:
		return true
	}
	return false
}
