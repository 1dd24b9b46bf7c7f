package envoy

import (
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

// headerAliasesFilter removes lb.Rule.HeaderAliases. A route itself can only list exact names, whose number
// triples with each hyphen. The filter precedes authenticationFilter, so that it sees only a client's headers.
var headerAliasesFilter = httpFilter{name: "header-aliases", config: &headermutationv3.HeaderMutation{}}

func applyHeaderAliases(route *routev3.Route, rule *lb.Rule) {
	aliases := rule.HeaderAliases()
	if aliases == "" || route.GetRoute() == nil {
		return
	}
	headerAliasesFilter.enable(route, &headermutationv3.HeaderMutationPerRoute{Mutations: &headermutationv3.Mutations{
		RequestMutations: []*mutationrulesv3.HeaderMutation{removeMatching(regexMatcher(aliases))},
	}})
}

// removeMatching removes the headers with matching names.
func removeMatching(name *matcherv3.StringMatcher) *mutationrulesv3.HeaderMutation {
	return &mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_RemoveOnMatch_{
		RemoveOnMatch: &mutationrulesv3.HeaderMutation_RemoveOnMatch{KeyMatcher: name},
	}}
}
