package routespec

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// UnavailableBackend names a backend without targets, for the invalid shares that must get status 503.
const UnavailableBackend = "unavailable"

func isValidShare(share v1alpha1.WeightedBackend) bool {
	return share.Backend != "" && share.Backend != UnavailableBackend
}

// invalidShares counts the entries of weighted backend lists that reach no Service, for example because a
// ReferenceGrant is gone. An edit that increases the count tightens access.
func invalidShares(spec *v1alpha1.RouteSpec) (count int) {
	for _, host := range spec.VirtualHosts {
		shares := slices.Clone(host.Passthrough)
		for _, rule := range host.Rules {
			shares = append(shares, rule.Split...)
		}
		count += len(slices.DeleteFunc(shares, isValidShare))
	}
	return count
}

// Destinations returns the names of the backends that answer the requests of rule.
func Destinations(rule *v1alpha1.RouteRule) (names []string) {
	if rule.Backend != "" {
		names = append(names, rule.Backend)
	}
	for _, share := range rule.Split {
		if isValidShare(share) {
			names = append(names, share.Backend)
		}
	}
	return names
}

// ReferencedBackends returns the names of all backends that hosts refer to. Callers use it to drop the backends
// that a Route no longer needs after its rules have changed.
func ReferencedBackends(hosts []v1alpha1.VirtualHost) sets.Set[string] {
	names := sets.New[string]()
	for _, host := range hosts {
		for _, share := range host.Passthrough {
			names.Insert(share.Backend)
		}
		for _, rule := range host.Rules {
			names.Insert(rule.Backend)
			for _, share := range rule.Split {
				names.Insert(share.Backend)
			}
			for _, mirror := range rule.Mirrors {
				names.Insert(mirror.Backend)
			}
			if rule.ErrorPages != nil {
				names.Insert(rule.ErrorPages.Backend)
			}
			if rule.ExternalAuth != nil {
				names.Insert(rule.ExternalAuth.Backend)
			}
		}
	}
	return names
}

func findBackend(spec *v1alpha1.RouteSpec, name string) (_ v1alpha1.RouteBackend, found bool) {
	for _, backend := range spec.Backends {
		if backend.Name == name {
			return backend, true
		}
	}
	return v1alpha1.RouteBackend{}, false
}

// AvoidsBusyPods reports whether balancing, which may be nil, asks for more than the even division that a node port
// approximates.
func AvoidsBusyPods(balancing *v1alpha1.Balancing) bool {
	return balancing != nil && (balancing.Algorithm != v1alpha1.BalancingRoundRobin || balancing.SlowStart != nil)
}

// NoTargets returns a selector that matches no TargetGroup.
func NoTargets() map[string]string { return map[string]string{v1alpha1.LabelPods: "none"} }

// WithoutTargets returns a backend without a name whose requests get status 503.
func WithoutTargets(port int32) v1alpha1.RouteBackend {
	return v1alpha1.RouteBackend{Selector: NoTargets(), Port: port}
}

// NewBackend combines the settings that an Ingress or route has for a backend with the targets that the agent has
// found for it. Only the fields below describe targets, so a new setting needs no code on its way to the Route.
func NewBackend(name string, settings, targets v1alpha1.RouteBackend) v1alpha1.RouteBackend {
	backend := settings
	backend.Name = name
	backend.Selector = targets.Selector
	backend.Port = targets.Port
	backend.IPFamily = targets.IPFamily
	backend.NodePort = targets.NodePort
	backend.SkipProbes = targets.SkipProbes
	backend.Protocol = cmp.Or(settings.Protocol, targets.Protocol)
	return backend
}

// AssumeBackends returns a copy of spec in which each share that reaches no Service names a backend. Compare then
// does not count a missing Service as a restriction.
func AssumeBackends(spec *v1alpha1.RouteSpec) *v1alpha1.RouteSpec {
	assume := func(shares []v1alpha1.WeightedBackend) {
		for i := range shares {
			if !isValidShare(shares[i]) {
				shares[i].Backend = "assumed"
			}
		}
	}

	spec = spec.DeepCopy()
	for _, host := range spec.VirtualHosts {
		assume(host.Passthrough)
		for _, rule := range host.Rules {
			assume(rule.Split)
		}
	}
	return spec
}
