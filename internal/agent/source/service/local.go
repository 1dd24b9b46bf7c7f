package service

import (
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// maxReadyNodes bounds the size of the write for a Pod change. Services on more Nodes rely on
// periodic health checks.
const maxReadyNodes = 100

// readyNodes returns the Nodes that have a ready endpoint as a comma-separated list, or "" if there are more than
// maxReadyNodes. With externalTrafficPolicy Local, the agent writes it to AnnotationReadyTargets, so that proxies
// learn of a Pod change before their next periodic health check.
func readyNodes(from []discoveryv1.EndpointSlice) string {
	nodes := sets.New[string]()
	for _, slice := range from {
		for _, e := range slice.Endpoints {
			if e.NodeName != nil && ptr.Deref(e.Conditions.Ready, true) {
				nodes.Insert(*e.NodeName)
			}
		}
	}
	if len(nodes) > maxReadyNodes {
		return ""
	}
	return strings.Join(sets.List(nodes), ",")
}

// onlyPodsMoved reports whether the ready Nodes differ and the specs do not. current may be nil.
func onlyPodsMoved(current, desired *clusterv1.LoadBalancer) bool {
	const key = v1alpha1.AnnotationReadyTargets
	return current != nil && current.Annotations[key] != desired.Annotations[key] && equality.Semantic.DeepEqual(current.Spec, desired.Spec)
}
