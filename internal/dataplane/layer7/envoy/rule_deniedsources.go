package envoy

import (
	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	httprbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

var deniedSourcesFilter = httpFilter{name: "denied-sources", config: &httprbacv3.RBAC{}}

func applyDeniedSources(route *routev3.Route, rule *lb.Rule) {
	if len(rule.DeniedSources) == 0 {
		return
	}
	config := sourcesConfig(rule.DeniedSources)
	config.Rbac.Rules.Action = rbacv3.RBAC_DENY
	deniedSourcesFilter.enable(route, config)
}
