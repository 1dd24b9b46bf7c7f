package envoy

import (
	"cmp"
	"math"
	"net/http"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/lb"
)

// encodeStep returns a VirtualHost message for a rule or guard.
func encodeStep(h *lb.Host, step lb.Step) []byte {
	if step.Guard == lb.GuardDotSegments {
		return refuseDotSegments()
	}
	if step.Guard != lb.NoGuard {
		return refuse(h, step.Rule, step.Guard.Status(), layer7.GuardReason(step.Guard))
	}
	return append(refuseLargeUpgrades(h, step.Rule), encodeRule(h, step.Rule)...)
}

// refuse returns a VirtualHost message with a route that answers the requests of a rule with a status, if
// they also meet the conditions.
func refuse(h *lb.Host, rule *lb.Rule, status int, reason string, conditions ...*routev3.HeaderMatcher) []byte {
	route := &routev3.Route{
		Name:     cmp.Or(routeName(rule.Tenant, rule.Route), primaryRouteName(h)),
		Match:    &routev3.RouteMatch{Headers: append(conditions, hostConditions(h)...)},
		Action:   directResponse(uint32(status)),
		Metadata: reasonMetadata(reason),
	}
	applyMatch(route, rule)
	return encode(&routev3.VirtualHost{Routes: []*routev3.Route{route}})
}

// refuseLargeUpgrades applies a body size limit to upgrades, which skip bodyLimitFilter. A backend that
// ignores the upgrade reads a body only if Content-Length announces it, because Envoy removes
// Transfer-Encoding.
func refuseLargeUpgrades(h *lb.Host, rule *lb.Rule) []byte {
	if rule.MaxBodyBytes <= 0 || rule.MaxBodyBytes == math.MaxInt64 || rule.RedirectToHTTPS {
		return nil
	}
	isUpgrade := &routev3.HeaderMatcher{
		Name:                 "upgrade",
		HeaderMatchSpecifier: &routev3.HeaderMatcher_PresentMatch{PresentMatch: true},
	}
	// The range is the allowed one, so that a length that Envoy cannot parse is refused too.
	isTooLarge := &routev3.HeaderMatcher{
		Name:                 "content-length",
		HeaderMatchSpecifier: &routev3.HeaderMatcher_RangeMatch{RangeMatch: &typev3.Int64Range{End: rule.MaxBodyBytes + 1}},
		InvertMatch:          true,
	}
	hasLength := &routev3.HeaderMatcher{
		Name:                 "content-length",
		HeaderMatchSpecifier: &routev3.HeaderMatcher_PresentMatch{PresentMatch: true},
	}
	return refuse(h, rule, http.StatusRequestEntityTooLarge, layer7.ReasonBodyTooLarge, isUpgrade, hasLength, isTooLarge)
}

// refuseInvalidHosts returns a VirtualHost message. Envoy selects a virtual host without looking at what
// follows the last colon, and has already removed a final dot.
func refuseInvalidHosts(h *lb.Host) []byte {
	if h.Name == "" || lb.IsWildcard(h.Name) {
		return respond(http.StatusBadRequest, authorityIsNot(lb.HostnamePattern+lb.PortPattern))
	}

	// The name is that of the host, so only the port can be invalid. Most requests have none, which saves
	// the time and the memory for evaluating an expression.
	colon := &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_Contains{Contains: ":"}}
	return respond(http.StatusBadRequest, headerMatcher(":authority", colon), authorityIsNot(`[\w.-]+`+lb.PortPattern))
}

func authorityIsNot(expression string) *routev3.HeaderMatcher {
	condition := headerMatcher(":authority", regexMatcher(expression))
	condition.InvertMatch = true
	return condition
}

// refuseLongHosts returns a VirtualHost message that bounds the input of hostConditions, which run for each
// route. It is empty for the other hosts, because the expression needs much memory.
func refuseLongHosts(h *lb.Host) []byte {
	if !isOneLabelWildcard(h) {
		return nil
	}
	return respond(http.StatusBadRequest, authorityIsNot(lb.HostLengthPattern))
}
