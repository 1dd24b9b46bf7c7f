package gatewaygraph

import (
	"cmp"
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// A RoutePolicy sets the balancing of a rule, but a Route has it in its backends. Two rules can lead to one Service
// with different policies, so each setting gets its own copy of the backend.

// applyBalancing makes rule use the backends with the balancing of p, unless a more specific policy has set that.
func (b *Binding) applyBalancing(rule *v1alpha1.RouteRule, p *RoutePolicy) {
	if p.Spec.Balancing == nil {
		return
	}

	rule.Backend = b.balancedBackend(rule.Backend, p)
	rule.Split = slices.Clone(rule.Split)
	for i, share := range rule.Split {
		rule.Split[i].Backend = b.balancedBackend(share.Backend, p)
	}
}

// balancedBackend returns the name of a copy of the named backend with the balancing settings of p, and adds that
// copy. Other rules can keep using the original. It returns name itself if the backend is invalid, already has
// balancing, or uses a node port, where kube-proxy chooses the Pod.
func (b *Binding) balancedBackend(name string, p *RoutePolicy) string {
	balancing := p.Spec.Balancing
	used, valid := b.Backends[name]
	if !valid || used.Balancing != nil {
		return name
	}
	if err := b.checkPodTargets(used, "balancing"); err != nil {
		if routespec.AvoidsBusyPods(balancing) {
			p.report(b.Gateway, b.Route, diagnostic.Problemf(gwv1.PolicyReasonInvalid,
				"a rule of %s %s gets all settings but one: %v", b.Route.Kind, keyOf(b.Route), err))
		}
		return name
	}

	copyName := name + "+" + string(cmp.Or(balancing.Algorithm, v1alpha1.BalancingLeastRequest))
	if balancing.SlowStart != nil {
		copyName += "+" + balancing.SlowStart.Duration.String()
	}
	b.Backends[copyName] = Backend{Port: used.Port, TLS: used.TLS, Balancing: balancing}

	used.hasBalancedCopy = true
	b.Backends[name] = used
	return copyName
}

// removeReplacedBackends removes the backends that all rules have replaced with a copy.
func (b *Binding) removeReplacedBackends() {
	referenced := routespec.ReferencedBackends(b.Hosts)
	maps.DeleteFunc(b.Backends, func(name string, used Backend) bool { return used.hasBalancedCopy && !referenced.Has(name) })
}
