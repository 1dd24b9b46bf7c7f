package envoy

import (
	"net/netip"

	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	httprbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

// A client must pass both filters. A route table enables the first, and a route the second.
var (
	listenerSourcesFilter = httpFilter{name: "listener-sources", config: &httprbacv3.RBAC{}}
	ruleSourcesFilter     = httpFilter{name: "rule-sources", config: &httprbacv3.RBAC{}}
)

func applySourceRanges(route *routev3.Route, rule *lb.Rule) {
	if len(rule.RequiredSources()) > 0 {
		ruleSourcesFilter.enable(route, sourcesConfig(rule.Sources))
	}
}

func sourcesConfig(sources []netip.Prefix) *httprbacv3.RBACPerRoute {
	return &httprbacv3.RBACPerRoute{Rbac: &httprbacv3.RBAC{Rules: allowOnly(sources)}}
}

// allowOnly checks the client's address, which only a trusted proxy can change.
func allowOnly(sources []netip.Prefix) *rbacv3.RBAC {
	return &rbacv3.RBAC{Action: rbacv3.RBAC_ALLOW, Policies: map[string]*rbacv3.Policy{"sources": sourcesPolicy(sources)}}
}

func sourcesPolicy(sources []netip.Prefix) *rbacv3.Policy {
	policy := &rbacv3.Policy{Permissions: []*rbacv3.Permission{{Rule: &rbacv3.Permission_Any{Any: true}}}}
	for _, cidr := range cidrRanges(sources) {
		policy.Principals = append(policy.Principals, &rbacv3.Principal{
			Identifier: &rbacv3.Principal_RemoteIp{RemoteIp: cidr},
		})
	}
	return policy
}
