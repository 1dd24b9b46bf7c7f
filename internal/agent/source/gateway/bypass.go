package gateway

import (
	"slices"

	"fairlead.dev/fairlead/internal/agent/routespec"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/util/sets"
)

// nodePortBypass returns a warning if clients can avoid the restrictions of the route or its Gateway.
func (b *binding) nodePortBypass() *diagnostic.Problem {
	services := sets.New[string]()
	for name, used := range b.backends {
		hasNodePort := used.port.routeBackend().NodePort || used.port.port.NodePort != 0
		if hasNodePort && b.protected.Has(name) {
			services.Insert(keyOf(used.port.service).String())
		}
	}
	return routespec.NodePortBypass(services)
}

// protectedBackends returns the names of the backends that only some clients may reach through listeners.
func (b *binding) protectedBackends(listeners []*listener) sets.Set[string] {
	verifiesClients := func(l *listener) bool { return l.declared.ClientCABundle != "" && !l.declared.AllowUnverifiedClients }
	protectsAll := routespec.ExcludesSources(b.gateway.loadBalancer.SourceRanges) || slices.ContainsFunc(listeners, verifiesClients)

	names := sets.New[string]()
	if protectsAll {
		for _, share := range b.shares {
			names.Insert(share.Backend)
		}
	}
	for _, host := range b.hosts {
		for _, rule := range host.Rules {
			if protectsAll || routespec.SelectsClients(rule) {
				names.Insert(routespec.Destinations(&rule)...)
			}
		}
	}
	return names
}
