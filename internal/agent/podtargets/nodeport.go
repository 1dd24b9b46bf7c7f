package podtargets

import (
	"slices"

	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// PodStateOf returns the state of the Pods in the EndpointSlices of a Service.
func PodStateOf(from []discoveryv1.EndpointSlice) syncer.PodState {
	switch {
	case slices.ContainsFunc(from, HasServingEndpoint):
		return syncer.PodsReady
	case len(from) > 0:
		return syncer.PodsMissing
	}
	return syncer.PodsUnknown
}

// HasServingEndpoint reports whether an endpoint of slice is ready or still serving.
func HasServingEndpoint(slice discoveryv1.EndpointSlice) bool {
	return slices.ContainsFunc(slice.Endpoints, func(e discoveryv1.Endpoint) bool {
		return ptr.Deref(e.Conditions.Ready, true) || ptr.Deref(e.Conditions.Serving, false)
	})
}

// NewNodePort describes a node port of s that forwards to the given endpoints.
func NewNodePort(s *v1.Service, port v1.ServicePort, from []discoveryv1.EndpointSlice) *syncer.NodePort {
	p := &syncer.NodePort{Service: s, Port: port, Pods: PodStateOf(from)}
	if !IsLocal(s) {
		return p
	}

	p.Nodes = sets.New[string]()
	for _, slice := range from {
		for _, e := range slice.Endpoints {
			if ptr.Deref(e.Conditions.Ready, true) {
				p.Nodes.Insert(ptr.Deref(e.NodeName, ""))
			}
		}
	}
	return p
}

// IsLocal reports whether the node ports of s forward only to Pods on the same Node.
func IsLocal(s *v1.Service) bool {
	return s.Spec.ExternalTrafficPolicy == v1.ServiceExternalTrafficPolicyLocal
}
