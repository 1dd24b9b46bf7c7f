package gatewaygraph

import (
	"cmp"
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
)

// A RoutePolicy targets rules, but a Route has some of its settings in the backends. Two rules can lead to one
// Service with different policies, so each combination of settings gets its own copy of the backend.

// applyBackendPolicy makes rule use backends with the settings of p.
func (b *Binding) applyBackendPolicy(rule *v1alpha1.RouteRule, p *RoutePolicy) {
	rule.Backend = b.backendWithPolicy(rule.Backend, p)
	rule.Split = slices.Clone(rule.Split)
	for i, share := range rule.Split {
		rule.Split[i].Backend = b.backendWithPolicy(share.Backend, p)
	}
}

// backendWithPolicy adds a copy of the named backend with the settings of p, and returns its name. Other rules can
// keep using the original. It returns name itself if the backend is invalid, or p changes nothing.
func (b *Binding) backendWithPolicy(name string, p *RoutePolicy) string {
	original, valid := b.Backends[name]
	if !valid {
		return name
	}

	// Each of these methods leaves a setting of a more specific policy alone. It returns a suffix for the
	// name that identifies its value, or "" if it has set nothing.
	copied := Backend{Port: original.Port, Settings: original.Settings}
	suffix := b.setBalancing(&copied, p)
	if suffix == "" {
		return name
	}

	original.hasCopy = true
	b.Backends[name] = original
	b.Backends[name+suffix] = copied
	return name + suffix
}

// setBalancing sets nothing for a node port, where kube-proxy chooses the Pod.
func (b *Binding) setBalancing(used *Backend, p *RoutePolicy) (suffix string) {
	balancing := p.Spec.Balancing
	if balancing == nil || used.Settings.Balancing != nil {
		return ""
	}
	if err := b.checkPodTargets(*used, "balancing"); err != nil {
		if routespec.AvoidsBusyPods(balancing) {
			b.reportOmittedSetting(p, err)
		}
		return ""
	}

	used.Settings.Balancing = balancing
	suffix = "+" + string(cmp.Or(balancing.Algorithm, v1alpha1.BalancingLeastRequest))
	if balancing.SlowStart != nil {
		suffix += "+" + balancing.SlowStart.Duration.String()
	}
	return suffix
}

// removeReplacedBackends removes the backends that all rules have replaced with a copy.
func (b *Binding) removeReplacedBackends() {
	referenced := routespec.ReferencedBackends(b.Hosts)
	maps.DeleteFunc(b.Backends, func(name string, used Backend) bool { return used.hasCopy && !referenced.Has(name) })
}
