package gateway

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"k8s.io/apimachinery/pkg/util/sets"
)

// nodePortBypass returns a warning if a backend behind an access restriction of the route or its Gateway has a node
// port. Clients that can reach the Nodes could connect to that port and avoid the restriction.
func (b *binding) nodePortBypass() *diagnostic.Problem {
	services := sets.New[string]()
	for name, used := range b.backends {
		hasNodePort := used.port.routeBackend().NodePort || used.port.port.NodePort != 0
		if hasNodePort && b.protected.Has(name) && !used.port.refused {
			services.Insert(keyOf(used.port.service).String())
		}
	}
	return routespec.NodePortBypass(services)
}

// refuseNodePorts leaves a backend without targets if it is behind an access restriction and the Tenant forbids the
// node port that it would need, through which clients could avoid the restriction. The backend gets a private
// servicePort that is never resolved. Other routes keep the shared one.
func (b *binding) refuseNodePorts() {
	defaults := b.model.defaults
	for name, used := range b.backends {
		shared := used.port
		refusal := targettype.RefuseNodePort(defaults.Tenant(), shared.service, shared.port, defaults.TargetType())
		if refusal == nil || !b.protected.Has(name) {
			continue
		}

		used.port = &servicePort{id: shared.id, service: shared.service, port: shared.port, routes: sets.New[*route](), refused: true}
		used.port.resolved = true
		used.port.Problems = refusal
		b.backends[name] = used
	}
}

// protectedBackends returns the names of the backends that only some clients may reach, because of a rule's
// restriction, the Gateway's source ranges or a listener's client certificates. A node port on such a backend would
// bypass the restriction.
func (b *binding) protectedBackends(listeners []*listener) sets.Set[string] {
	verifiesClients := func(l *listener) bool { return l.declared.ClientCABundle != "" && !l.declared.AllowUnverifiedClients }
	protectsAll := routespec.ExcludesSources(b.gateway.loadBalancer.SourceRanges) || slices.ContainsFunc(listeners, verifiesClients)

	isRestricted := protectsAll
	behindRestriction, exempt := sets.New[string](), sets.New[string]()
	for _, host := range b.hosts {
		for _, rule := range host.Rules {
			if protectsAll || routespec.SelectsClients(rule) {
				isRestricted = true
				behindRestriction.Insert(routespec.Recipients(&rule)...)
			} else {
				exempt.Insert(routespec.Recipients(&rule)...)
			}
			if rule.ExternalAuth != nil {
				exempt.Insert(rule.ExternalAuth.Backend)
			}
		}
	}
	if !isRestricted {
		return nil
	}

	// A backend that gets no requests, for example with the weight 0, has a node port too.
	others := sets.KeySet(b.backends).Difference(exempt)
	return behindRestriction.Union(others).Difference(routespec.ChallengeSolvers(b.hosts))
}
