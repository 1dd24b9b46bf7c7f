package gatewaygraph

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"k8s.io/apimachinery/pkg/util/sets"
)

// refuseNodePorts leaves a backend without targets if it is behind an access restriction and the Tenant forbids the
// node port that it would need, through which clients could avoid the restriction. The backend gets a private
// ServicePort that is never resolved. Other routes keep the shared one.
func (b *Binding) refuseNodePorts() {
	defaults := b.graph.defaults
	for name, used := range b.Backends {
		shared := used.Port
		refusal := targettype.RefuseNodePort(defaults.Tenant(), shared.Service, shared.Port, defaults.TargetType())
		if refusal == nil || !b.Protected.Has(name) {
			continue
		}

		used.Port = &ServicePort{ID: shared.ID, Service: shared.Service, Port: shared.Port, Routes: sets.New[*Route](), Refusal: refusal}
		b.Backends[name] = used
	}
}

// protectedBackends returns the names of the backends that only some clients may reach, because of a rule's
// restriction, the Gateway's source ranges or a listener's client certificates. A node port on such a backend would
// bypass the restriction.
func (b *Binding) protectedBackends(listeners []*Listener) sets.Set[string] {
	verifiesClients := func(l *Listener) bool { return l.Declared.ClientCABundle != "" && !l.Declared.AllowUnverifiedClients }
	protectsAll := routespec.ExcludesSources(b.Gateway.LoadBalancer.SourceRanges) || slices.ContainsFunc(listeners, verifiesClients)

	isRestricted := protectsAll
	behindRestriction, exempt := sets.New[string](), sets.New[string]()
	for _, host := range b.Hosts {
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
	others := sets.KeySet(b.Backends).Difference(exempt)
	return behindRestriction.Union(others).Difference(routespec.ChallengeSolvers(b.Hosts))
}
