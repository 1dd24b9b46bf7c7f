// Package routing holds what the sources for Ingresses and Gateway API share: the resolution of Service ports and
// external hosts to targets, and the replacement of certificates in the hub. Start reading at [Resolver.Resolve].
// A companion is a NodePort Service that the agent creates for a backend that has no usable node port of its own.
package routing

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
)

// WaitsForProxies reports whether a proxy may not have applied a Route yet.
func WaitsForProxies(route *v1alpha1.Route) bool {
	programmed := conditions.Current(route.Status.Conditions, clusterv1.ConditionProgrammed, route.Generation)
	return programmed == nil || programmed.Reason == clusterv1.ReasonWaitingForProxies
}
