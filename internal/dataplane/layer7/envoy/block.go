package envoy

import (
	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	httprbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/anypb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/lb"
)

// A virtual host enables blockFilter, so it runs whichever route a request selects.
var blockFilter = httpFilter{name: "block", config: &httprbacv3.RBAC{}}

// blockParts returns the part that applies h.Block, if any. If Envoy rejects it, the host refuses all requests.
func blockParts(h *lb.Host) []*routePart {
	if h.Block == nil {
		return nil
	}

	policy := sourcesPolicy(h.Block.Sources)
	for _, pattern := range h.Block.Headers {
		policy.Principals = append(policy.Principals, &rbacv3.Principal{
			Identifier: &rbacv3.Principal_Header{Header: headerMatcher(pattern.Name, patternMatcher(pattern))},
		})
	}

	rules := &rbacv3.RBAC{Action: rbacv3.RBAC_DENY, Policies: map[string]*rbacv3.Policy{"block": policy}}
	settings := &httprbacv3.RBACPerRoute{Rbac: &httprbacv3.RBAC{Rules: rules}}
	return []*routePart{{
		route:   layer7.RouteRef(h.Tenant, h.Block.Route),
		rules:   []*lb.Rule{lb.DenyHost(h.Tenant, h.Block.Route)},
		encoded: encode(&routev3.VirtualHost{TypedPerFilterConfig: map[string]*anypb.Any{blockFilter.name: pack(settings)}}),
	}}
}

func patternMatcher(pattern lb.HeaderPattern) *matcherv3.StringMatcher {
	if pattern.Type == lb.PatternRegex {
		return regexMatcher(`\C*(?:` + pattern.Value + `)\C*`) // Unlike a dot, \C also matches invalid UTF-8.
	}

	matcher := exactMatcher(pattern.Value)
	if pattern.Type == lb.PatternSubstring {
		matcher.MatchPattern = &matcherv3.StringMatcher_Contains{Contains: pattern.Value}
	}
	matcher.IgnoreCase = pattern.IgnoreCase
	return matcher
}
