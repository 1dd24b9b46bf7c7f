package gatewaygraph

import (
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// setBackends sets the destination of a rule that forwards requests.
func (b *Binding) setBackends(rule *v1alpha1.RouteRule, refs []gwv1.HTTPBackendRef) {
	var shares []v1alpha1.WeightedBackend
	for _, ref := range refs {
		share := b.share(ref.BackendRef, plaintext)
		for _, filter := range ref.Filters {
			if filter.RequestHeaderModifier != nil {
				share.RequestHeaders = headerChanges(filter.RequestHeaderModifier)
			}
			if filter.ResponseHeaderModifier != nil {
				share.ResponseHeaders = headerChanges(filter.ResponseHeaderModifier)
			}
		}
		shares = append(shares, share)
	}
	shares = effectiveShares(shares)

	first := shares[0]
	// A share without a backend answers 500, which HTTPRoutes require. A rule without a backend answers
	// 503, which GRPCRoutes require.
	needsStatus500 := first.Backend == "" && b.Route.Kind == KindHTTPRoute
	hasOwnSettings := first != v1alpha1.WeightedBackend{Backend: first.Backend, Weight: first.Weight}
	if len(shares) > 1 || hasOwnSettings || needsStatus500 {
		rule.Split = shares
	} else {
		rule.Backend = first.Backend
	}
}

// checkBackendFilters returns an error if a backend has a filter that setBackends does not convert.
func checkBackendFilters(refs []gwv1.HTTPBackendRef) error {
	for _, ref := range refs {
		for _, filter := range ref.Filters {
			if filter.ExtensionRef != nil {
				return unsupportedFilter(filter)
			}
			if filter.Type != gwv1.HTTPRouteFilterRequestHeaderModifier && filter.Type != gwv1.HTTPRouteFilterResponseHeaderModifier {
				return fmt.Errorf("the filter %s is not supported in backendRefs; move it to the rule", filter.Type)
			}
		}
	}
	return nil
}
