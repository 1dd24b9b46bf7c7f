package envoy

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	corsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/cors/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

var corsFilter = httpFilter{name: "cors", config: &corsv3.Cors{}}

func applyCORS(route *routev3.Route, rule *lb.Rule) {
	c := rule.CORS
	if c == nil {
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
	if rule.CORS != nil {
		vary := lb.HeaderChanges{Add: []lb.Header{{Name: "vary", Value: "Origin"}}}
		route.ResponseHeadersToAdd = append(route.ResponseHeadersToAdd, headersToAdd(vary)...)
	}
}

func originMatchers(c *lb.CORS) (matchers []*matcherv3.StringMatcher) {
	if slices.Contains(c.AllowOrigins, "*") {
		return []*matcherv3.StringMatcher{regexMatcher(".*")}
	}
	labels := `[A-Za-z0-9-]+`
	if c.OriginDepth == lb.AnyLabels {
		labels = `[A-Za-z0-9.-]+`
	}
	for _, origin := range c.AllowOrigins {
		before, after, hasWildcard := strings.Cut(origin, "*")
		if hasWildcard {
			matchers = append(matchers, regexMatcher(regexp.QuoteMeta(before)+labels+regexp.QuoteMeta(after)))
		} else {
			matchers = append(matchers, exactMatcher(origin))
		}
	}
	return matchers
}
