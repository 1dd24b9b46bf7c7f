package gateway

import (
	"cmp"
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// A RoutePolicy sets the balancing of a rule, but a Route has it in its backends. Two rules can lead to one Service
// with different policies, so each setting gets its own copy of the backend.

// applyBalancing makes rule use the backends with the balancing of p, unless a more specific policy has set that.
func (b *binding) applyBalancing(rule *v1alpha1.RouteRule, p *routePolicy) {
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
func (b *binding) balancedBackend(name string, p *routePolicy) string {
	balancing := p.Spec.Balancing
	used, valid := b.backends[name]
	if !valid || used.balancing != nil {
		return name
	}
	if err := b.checkPodTargets(used, "balancing"); err != nil {
		if routespec.AvoidsBusyPods(balancing) {
			p.report(b.gateway, b.route, problemf(gwv1.PolicyReasonInvalid,
				"a rule of %s %s gets all settings but one: %v", b.route.kind, keyOf(b.route), err))
		}
		return name
	}

	copyName := name + "+" + string(cmp.Or(balancing.Algorithm, v1alpha1.BalancingLeastRequest))
	if balancing.SlowStart != nil {
		copyName += "+" + balancing.SlowStart.Duration.String()
	}
	b.backends[copyName] = backend{port: used.port, tls: used.tls, balancing: balancing}

	used.hasBalancedCopy = true
	b.backends[name] = used
	return copyName
}

// removeReplacedBackends removes the backends that all rules have replaced with a copy.
func (b *binding) removeReplacedBackends() {
	referenced := routespec.ReferencedBackends(b.hosts)
	maps.DeleteFunc(b.backends, func(name string, used backend) bool { return used.hasBalancedCopy && !referenced.Has(name) })
}
