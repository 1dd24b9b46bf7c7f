package translate

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// ServesNothing reports whether the hosts have rules or passthrough, but none that can serve a request. The
// manager and the agent then report in the status that the route refuses its traffic.
func ServesNothing(hosts []v1alpha1.VirtualHost) bool {
	refuses := false
	for _, h := range hosts {
		denied := slices.ContainsFunc(h.Rules, func(rule v1alpha1.RouteRule) bool { return rule.DenyHost })
		if !denied && (AnyBackend(h.Passthrough) || slices.ContainsFunc(h.Rules, HasDestination)) {
			return false
		}
		refuses = refuses || len(h.Rules)+len(h.Passthrough) > 0
	}
	return refuses
}

// HasDestination reports whether a rule forwards requests, or has its own answer to them.
func HasDestination(rule v1alpha1.RouteRule) bool {
	return rule.Backend != "" || AnyBackend(rule.Split) || rule.Redirect != nil || rule.Response != nil
}

// AnyBackend reports whether one of the shares leads to a backend.
func AnyBackend(shares []v1alpha1.WeightedBackend) bool {
	return slices.ContainsFunc(shares, func(share v1alpha1.WeightedBackend) bool { return share.Backend != "" })
}
