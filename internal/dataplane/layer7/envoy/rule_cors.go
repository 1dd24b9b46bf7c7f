package envoy

import (
	"net/http"
	"strconv"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	corsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/cors/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// corsFilter ignores the routes without a backend, and never sends the origin "*". With lb.CORS.IngressStyle,
// further routes handle those cases. The filter precedes the access restrictions, because a script can read their
// responses only with its headers.
var corsFilter = httpFilter{name: "cors", config: &corsv3.Cors{}}

// applyCORS enables Envoy's CORS filter with the rule's policy. It skips a policy that answers with the origin "*",
// which corsRoutes implements instead.
func applyCORS(route *routev3.Route, rule *lb.Rule) {
	c := rule.CORS
	if c == nil || sendsWildcardOrigin(c) {
		return
	}
	settings := &corsv3.CorsPolicy{
		AllowOriginStringMatch: originMatchers(c),
		AllowMethods:           c.AllowMethods,
		AllowHeaders:           c.AllowHeaders,
		ExposeHeaders:          c.ExposeHeaders,
		AllowCredentials:       wrapperspb.Bool(c.AllowCredentials),
	}
	if c.AnswerAllPreflights {
		settings.ForwardNotMatchingPreflights = wrapperspb.Bool(false)
	}
	if c.MaxAge > 0 {
		settings.MaxAge = strconv.Itoa(int(c.MaxAge.Seconds()))
	}
	corsFilter.enable(route, settings)
}

// applyVaryOrigin must run after applyHeaderChanges. It also marks the responses to requests without an allowed
// origin, which a cache must not reuse for one.
func applyVaryOrigin(route *routev3.Route, rule *lb.Rule) {
	if rule.CORS != nil && !sendsWildcardOrigin(rule.CORS) {
		vary := lb.HeaderChanges{Add: []lb.Header{{Name: "vary", Value: "Origin"}}}
		route.ResponseHeadersToAdd = append(route.ResponseHeadersToAdd, headersToAdd(vary)...)
	}
}

// originMatchers converts the allowed origins of a CORS policy, which can have wildcards, to Envoy's matchers.
func originMatchers(c *lb.CORS) (matchers []*matcherv3.StringMatcher) {
	if c.AllowsAnyOrigin() {
		return []*matcherv3.StringMatcher{regexMatcher(".*")}
	}

	for _, origin := range c.AllowOrigins {
		if strings.Contains(origin, "*") {
			matchers = append(matchers, regexMatcher(c.OriginPattern(origin)))
			continue
		}
		matcher := exactMatcher(origin)
		matcher.IgnoreCase = c.IngressStyle
		matchers = append(matchers, matcher)
	}
	return matchers
}

func sendsWildcardOrigin(c *lb.CORS) bool { return c.IngressStyle && c.AllowsAnyOrigin() }

// corsRoutes returns the extra routes that precede route for an Ingress's CORS policy. Envoy's CORS filter
// never answers with the origin "*", and ignores routes without a backend, such as redirects. In those two
// cases, routes answer the preflight requests and add the headers themselves. It can add headers to route.
func corsRoutes(route *routev3.Route, c *lb.CORS) (routes []*routev3.Route) {
	switch {
	case c == nil || !c.IngressStyle:
		return nil
	case c.AllowsAnyOrigin():
		addCORSHeaders(route, c, "*")
		return []*routev3.Route{preflightRoute(route)}
	case route.GetRoute() != nil:
		return nil
	}

	for _, origins := range c.OriginExpressions() {
		allowed := proto.CloneOf(route)
		allowed.Match.Headers = append(allowed.Match.Headers, headerMatcher("origin", regexMatcher(origins)))
		addCORSHeaders(allowed, c, "%REQ(ORIGIN)%")
		routes = append(routes, preflightRoute(allowed), allowed)
	}
	return routes
}

// addCORSHeaders makes a route add the Access-Control-* response headers itself, without Envoy's CORS filter. origin
// is an Envoy format string for the allowed origin.
func addCORSHeaders(route *routev3.Route, c *lb.CORS, origin string) {
	set := func(name, format string) {
		if format != "" {
			route.ResponseHeadersToAdd = append(route.ResponseHeadersToAdd, setHeader("access-control-"+name, format))
		}
	}

	set("allow-origin", origin)
	set("allow-methods", escapeFormat(c.AllowMethods))
	set("allow-headers", escapeFormat(c.AllowHeaders))
	set("expose-headers", escapeFormat(c.ExposeHeaders))
	set("max-age", strconv.Itoa(int(c.MaxAge.Seconds())))
	if c.AllowCredentials {
		set("allow-credentials", "true")
	}
}

// preflightRoute answers the OPTIONS requests of a route that has CORS headers. It has no access
// restrictions, because browsers send no credentials with these requests.
func preflightRoute(original *routev3.Route) *routev3.Route {
	route := &routev3.Route{
		Name:     original.Name,
		Match:    proto.CloneOf(original.Match),
		Action:   directResponse(http.StatusNoContent),
		Metadata: reasonMetadata(layer7.ReasonPreflight),
	}
	route.Match.Headers = append(route.Match.Headers, headerMatcher(":method", exactMatcher(http.MethodOptions)))

	for _, option := range original.ResponseHeadersToAdd {
		if name := option.Header.Key; name != "location" && name != requestDurationHeader {
			route.ResponseHeadersToAdd = append(route.ResponseHeadersToAdd, option)
		}
	}
	return route
}
