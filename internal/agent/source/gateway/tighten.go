package gateway

// An update waits for its backends, so that no request fails in the meantime. This file recognizes the
// updates that must not wait, because the current version serves clients that they refuse.

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routespec"
	hubpolicy "fairlead.dev/fairlead/internal/policy"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// tightensRoute reports whether next may refuse requests that are served now. current may be nil.
func tightensRoute(current, next *v1alpha1.Route) bool {
	if len(newRefusals(current, next)) > 0 {
		return true
	}
	if current == nil {
		return false
	}

	// In the previous class, the restrictions of the Route have no effect.
	changesClass := current.Spec.ClassName != next.Spec.ClassName
	dropsMatch := !routespec.Matches(&next.Spec).IsSuperset(routespec.Matches(&current.Spec))
	dropsHost := !hostnamesByListener(next).IsSuperset(hostnamesByListener(current))
	revokesBackend := invalidShares(next) > invalidShares(current)
	return changesClass || dropsMatch || dropsHost || revokesBackend || addsRestriction(current, next)
}

// hostnamesByListener also covers a TLSRoute, which has no rules.
func hostnamesByListener(r *v1alpha1.Route) sets.Set[listenerHostname] {
	names := sets.New[listenerHostname]()
	for _, host := range r.Spec.VirtualHosts {
		for _, name := range routespec.Hostnames(host) {
			names.Insert(listenerHostname{ptr.Deref(host.Listener, v1alpha1.ListenerReference{}), name})
		}
	}
	return names
}

type listenerHostname struct {
	listener v1alpha1.ListenerReference
	hostname string
}

// invalidShares counts the shares that reach no Service, for example because a ReferenceGrant is gone.
func invalidShares(r *v1alpha1.Route) (count int) {
	for _, host := range r.Spec.VirtualHosts {
		shares := slices.Clone(host.Passthrough)
		for _, rule := range host.Rules {
			shares = append(shares, rule.Split...)
		}
		for _, share := range shares {
			if share.Backend == "" || share.Backend == unavailableBackend {
				count++
			}
		}
	}
	return count
}

// tightensLoadBalancer reports whether next refuses connections that current forwards. current may be nil.
func tightensLoadBalancer(current, next *clusterv1.LoadBalancer) bool {
	if current == nil {
		return false
	}
	if hubpolicy.NarrowsSources(current.Spec.SourceRanges, next.Spec.SourceRanges) {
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
