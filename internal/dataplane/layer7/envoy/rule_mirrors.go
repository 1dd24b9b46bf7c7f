package envoy

import (
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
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
