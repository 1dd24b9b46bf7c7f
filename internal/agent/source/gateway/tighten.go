package gateway

// An update waits for its backends, so that no request fails in the meantime. This file recognizes the
// updates of a LoadBalancer that must not wait, because the current version serves clients that they
// refuse. routespec.Compare does the same for Routes.

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/tenancy"
)

// tightensLoadBalancer reports whether next refuses connections that current forwards. current may be nil. An
// update normally waits until its backends are ready, but such a one must be written at once.
func tightensLoadBalancer(current, next *clusterv1.LoadBalancer) bool {
	if current == nil {
		return false
	}
	if tenancy.NarrowsSources(current.Spec.SourceRanges, next.Spec.SourceRanges) {
		return true
	}
	for _, old := range current.Spec.Ports {
		i := slices.IndexFunc(next.Spec.Ports, func(port clusterv1.Port) bool { return port.Name == old.Name && port.Mode == old.Mode })
		if i < 0 || refusingBackends(next.Spec.Ports[i]) > refusingBackends(old) {
			return true
		}
	}
	return false
}

func refusingBackends(port clusterv1.Port) (count int) {
	for _, backend := range port.Backends {
		if len(backend.Selector) == 0 {
			count++
		}
	}
	return count
}
