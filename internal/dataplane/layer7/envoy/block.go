package envoy

import (
	"slices"

	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	httprbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/anypb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// A virtual host enables blockFilter, so it runs whichever route a request selects.
var blockFilter = httpFilter{name: "block", config: &httprbacv3.RBAC{}}

// blockParts returns the Envoy settings for the host's block list, which refuses clients by their address or
// headers, or nil if it has none. They form a routePart, so that Envoy validates them before use. If Envoy
// rejects them, the host refuses all requests.
func blockParts(h *lb.Host) []*routePart {
	if h.Block == nil {
		return nil
	}

	return []*routePart{{
		route:   layer7.RouteRef(h.Tenant, h.Block.Route),
		rules:   []*lb.Rule{lb.DenyHost(h.Tenant, h.Block.Route)},
		encoded: encodeBlock(map[string]*rbacv3.Policy{"block": blockPolicy(h.Block)}),
	}}
}

// wildcardBlocks keeps the block lists of two hosts apart that share one Envoy virtual host: a wildcard for one
// label, such as *.example.com, and the outerHost that serves its longer names, such as a.b.example.com. Envoy
// has one setting of blockFilter for both, so one list would replace the other. The result is a VirtualHost
// message that must come last, and limits each list to its own names. It is nil if that is not needed.
func (l *listener) wildcardBlocks(wildcard *lb.Host) []byte {
	outer := l.outerHost(wildcard)
	if outer == nil {
		return nil
	}
	if sameEntries(l.acceptedBlock(wildcard), l.acceptedBlock(outer)) {
		return nil
	}

	policies := map[string]*rbacv3.Policy{}
	for _, h := range []*lb.Host{wildcard, outer} {
		block := l.acceptedBlock(h)
		if block == nil {
			continue
		}
		names := hasLabelsOf(wildcard)
		names.InvertMatch = h == outer
		policy := blockPolicy(block)
		policy.Permissions = []*rbacv3.Permission{{Rule: &rbacv3.Permission_Header{Header: names}}}
		policies[domain(h)] = policy
	}
	return encodeBlock(policies)
}

// acceptedBlock returns h.Block, or nil if Envoy has rejected its part, which is the first one.
func (l *listener) acceptedBlock(h *lb.Host) *lb.Block {
	if h.Block == nil || l.hosts[h].parts[0].rejection != "" {
		return nil
	}
	return h.Block
}

func sameEntries(a, b *lb.Block) bool {
	if a == nil || b == nil {
		return a == b
	}
	return slices.Equal(a.Sources, b.Sources) && slices.Equal(a.Headers, b.Headers)
}

func blockPolicy(block *lb.Block) *rbacv3.Policy {
	policy := sourcesPolicy(block.Sources)
	for _, pattern := range block.Headers {
		policy.Principals = append(policy.Principals, &rbacv3.Principal{
			Identifier: &rbacv3.Principal_Header{Header: headerMatcher(pattern.Name, patternMatcher(pattern))},
		})
	}
	return policy
}

// encodeBlock returns a VirtualHost message that replaces any earlier settings of blockFilter.
func encodeBlock(policies map[string]*rbacv3.Policy) []byte {
	rules := &rbacv3.RBAC{Action: rbacv3.RBAC_DENY, Policies: policies}
	settings := &httprbacv3.RBACPerRoute{Rbac: &httprbacv3.RBAC{Rules: rules}}
	return encode(&routev3.VirtualHost{TypedPerFilterConfig: map[string]*anypb.Any{blockFilter.name: pack(settings)}})
}

// patternMatcher returns the Envoy matcher for a block list's pattern on a header value. A regular expression can
// match anywhere in the value.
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
