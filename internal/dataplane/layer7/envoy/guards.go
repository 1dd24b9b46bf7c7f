package envoy

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	faultv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/fault/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// encodeStep returns the Envoy routes for one rule or guard of a host, as an encoded VirtualHost message. A guard's
// routes refuse the request.
func encodeStep(h *lb.Host, step lb.Step) []byte {
	if step.Guard == lb.GuardDotSegments {
		return refuseDotSegments()
	}
	if step.Guard != lb.NoGuard {
		guard := *step.Rule
		if step.Unattributed {
			guard.Route = ""
		}
		return refuse(h, &guard, step.Guard.Status(), layer7.GuardReason(step.Guard))
	}
	return slices.Concat(redirectToSlash(h, step.Rule), encodeRule(h, step.Rule))
}

// redirectToSlash returns a VirtualHost message that redirects /app to /app/ if the rule's path was written
// with a final slash (lb.Match.RedirectToSlash). It returns nil for other rules, and if another rule serves
// /app.
func redirectToSlash(h *lb.Host, rule *lb.Rule) []byte {
	if !rule.RedirectToSlash {
		return nil
	}
	bare := strings.TrimSuffix(rule.Path, "/")
	servesBare := func(other *lb.Rule) bool {
		return other.Path == bare && other.PathType != lb.PathRegex && !other.RedirectToSlash
	}
	if slices.ContainsFunc(h.Rules, servesBare) {
		return nil
	}

	return encode(&routev3.VirtualHost{Routes: []*routev3.Route{{
		Name:  routeName(rule.Tenant, rule.Route),
		Match: &routev3.RouteMatch{PathSpecifier: &routev3.RouteMatch_Path{Path: bare}, Headers: hostConditions(h)},
		Action: &routev3.Route_Redirect{Redirect: &routev3.RedirectAction{
			PathRewriteSpecifier: &routev3.RedirectAction_PathRedirect{PathRedirect: bare + "/"},
		}},
		Metadata: reasonMetadata(layer7.ReasonRedirect),
	}}})
}

// refuse returns a VirtualHost message with a route that answers the requests of a rule with a status.
func refuse(h *lb.Host, rule *lb.Rule, status int, reason string) []byte {
	route := &routev3.Route{
		Name:     cmp.Or(routeName(rule.Tenant, rule.Route), primaryRouteName(h)),
		Match:    &routev3.RouteMatch{Headers: hostConditions(h)},
		Action:   directResponse(uint32(status)),
		Metadata: reasonMetadata(reason),
	}
	applyMatch(route, rule)
	return encode(&routev3.VirtualHost{Routes: []*routev3.Route{route}})
}

// refusalDetails are the response code details of a request that a refusal answers.
const refusalDetails = "fault_filter_abort"

// refusal returns a filter that answers requests with a status if they meet all conditions. Unlike a route,
// it does not have to be repeated in each virtual host.
func refusal(status int, conditions ...*routev3.HeaderMatcher) *faultv3.HTTPFault {
	return &faultv3.HTTPFault{
		Headers: conditions,
		Abort: &faultv3.FaultAbort{
			ErrorType:  &faultv3.FaultAbort_HttpStatus{HttpStatus: uint32(status)},
			Percentage: &typev3.FractionalPercent{Numerator: 100},
		},
	}
}

// validAuthority has no final dot, because Envoy has already removed that.
const validAuthority = lb.HostnamePattern + lb.PortPattern

// checksFilter runs the checks that all requests need. Its filters are in the route table, which a tenant's
// hosts share. Envoy cannot disable the filters of such a list, so the optional ones cannot join it.
var checksFilter = httpFilter{name: "checks", config: &filterchainv3.FilterChainConfig{}}

// checksSettings returns the checks that run for every request in a listener's route tables. They refuse overlong
// paths and invalid ports in the Host header, and remove other spellings of trusted headers if the listener allows
// such names.
func checksSettings(l *layer7.Listener) *filterchainv3.FilterChainConfigPerRoute {
	filters := []*corev3.TypedExtensionConfig{
		{Name: "long-path", TypedConfig: pack(refusal(http.StatusRequestURITooLong, hasLongPath()))},
		// Envoy selects a virtual host without looking at what follows the last colon. Most requests have
		// none, which spares them the expression.
		{Name: "invalid-port", TypedConfig: pack(refusal(http.StatusBadRequest, hasPort(), authorityIsNot(validAuthority)))},
	}
	if !l.StrictHeaderNames {
		filters = append(filters, removeForgedAliases())
	}
	return &filterchainv3.FilterChainConfigPerRoute{FilterChain: &filterchainv3.FilterChain{Filters: filters}}
}

func hasPort() *routev3.HeaderMatcher { return headerMatcher(":authority", containsMatcher(":")) }

// refuseInvalidHosts returns a VirtualHost message. It is empty if only the port can be invalid.
func refuseInvalidHosts(h *lb.Host) []byte {
	if h.Name != "" && !lb.IsWildcard(h.Name) {
		return nil
	}
	return respond(http.StatusBadRequest, authorityIsNot(validAuthority))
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
