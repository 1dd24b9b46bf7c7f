package envoy

import (
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	codecv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/upstream_codec/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

// applyMirrors makes Envoy send copies of a route's requests to the rule's mirror backends. It discards their
// responses.
func applyMirrors(route *routev3.Route, rule *lb.Rule) {
	action := route.GetRoute()
	if action == nil {
		return
	}
	for _, mirror := range rule.Mirrors {
		action.RequestMirrorPolicies = append(action.RequestMirrorPolicies, &routev3.RouteAction_RequestMirrorPolicy{
			Cluster:                       backendUse{id: mirror.Backend, kind: forMirrors}.clusterName(),
			RuntimeFraction:               fraction(mirror.Weight, typev3.FractionalPercent_MILLION),
			HostRewriteLiteral:            rule.MirrorHostname,
			DisableShadowHostSuffixAppend: true,
		})
	}
}

// mirrorFilters returns the filters of a mirror's cluster. Envoy marks each copy as internal after it has applied the
// route's header changes, and a service mesh would trust that mark.
func mirrorFilters() []*hcmv3.HttpFilter {
	removeMark := &headermutationv3.HeaderMutation{Mutations: &headermutationv3.Mutations{
		RequestMutations: []*mutationrulesv3.HeaderMutation{{Action: &mutationrulesv3.HeaderMutation_Remove{Remove: "x-envoy-internal"}}},
	}}
	return []*hcmv3.HttpFilter{
		{Name: "remove-internal", ConfigType: &hcmv3.HttpFilter_TypedConfig{TypedConfig: pack(removeMark)}},
		{Name: "codec", ConfigType: &hcmv3.HttpFilter_TypedConfig{TypedConfig: pack(&codecv3.UpstreamCodec{})}},
	}
}
