package envoy

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Rules match a path as if its repeated slashes were merged, but signed requests must reach the backend
// unchanged. The connection manager can only merge them for all hosts, and then discards the original.
//
// Instead, a host's first route takes the requests in which merging could select another rule. Its filter
// lets the proxy merge the slashes, and Envoy matches the routes again. All other requests keep their path.
//
// Envoy selects a request's filters only once, so that route must enable those of every rule. If that is
// impossible, or the proxy does not answer, the route redirects the client to the merged path.

const (
	// mergeKey marks the questions of mergeFilter.
	mergeKey = "merge-slashes"

	// wholePath is the matchDepth of a host whose rules can depend on any segment. Greater depths are
	// rounded to it, which bounds the size of the expression.
	wholePath = 10

	repeatedSlashes = "//+"
)

var repeatedSlashesRegexp = regexp.MustCompile(repeatedSlashes)

// mergeFilter must precede the filters of ruleFeatures.
var mergeFilter = httpFilter{name: "merge-slashes", config: &extauthzv3.ExtAuthz{
	Services: &extauthzv3.ExtAuthz_GrpcService{GrpcService: &corev3.GrpcService{
		TargetSpecifier: proxyService(),
		Timeout:         durationpb.New(5 * time.Second),
	}},
	TransportApiVersion: corev3.ApiVersion_V3,
	EncodeRawHeaders:    true,
	ClearRouteCache:     true,
	FailureModeAllow:    true, // The request stays on the route, which redirects it.
}}

// rematchingFilters use the settings of the route that a request has when they run, and pass the request
// on if there are none. Any other filter is assumed to keep the settings of the first route.
var rematchingFilters = []string{
	deniedSourcesFilter.name, ruleSourcesFilter.name, corsFilter.name, authenticationFilter.name, sessionFilter.name,
	headerAliasesFilter.name, passwordFilter.name,
}

// mergeSlashes returns a VirtualHost message with a route that precedes a host's rules, and takes the paths
// whose repeated slashes could select another rule, such as //admin. The proxy merges the slashes, and Envoy
// matches the routes again. If the rules need different filters, or the proxy is down, the client is redirected
// to the merged path instead. Other paths stay unchanged, as signed requests require. The message is empty if
// no rule of the host depends on the path.
func mergeSlashes(h *lb.Host, parts []*routePart) []byte {
	depth := matchDepth(h)
	if depth == 0 {
		return nil
	}

	route := &routev3.Route{
		Name:  primaryRouteName(h),
		Match: matchRepeatedSlashes(depth),
		Action: &routev3.Route_Redirect{Redirect: &routev3.RedirectAction{
			ResponseCode: routev3.RedirectAction_TEMPORARY_REDIRECT,
			PathRewriteSpecifier: &routev3.RedirectAction_RegexRewrite{RegexRewrite: &matcherv3.RegexMatchAndSubstitute{
				Pattern:      &matcherv3.RegexMatcher{Regex: repeatedSlashes},
				Substitution: "/",
			}},
		}},
	}
	route.Match.Headers = append(route.Match.Headers, hostConditions(h)...)

	if filters, ok := filtersForAll(servedRoutes(h, parts)); ok {
		route.TypedPerFilterConfig = filters
		settings := &extauthzv3.CheckSettings{ContextExtensions: map[string]string{mergeKey: "true"}}
		mergeFilter.enable(route, &extauthzv3.ExtAuthzPerRoute{
			Override: &extauthzv3.ExtAuthzPerRoute_CheckSettings{CheckSettings: settings},
		})
		if depth == 1 {
			// An expression would take a quarter of the time to update the table. The redirect is only a
			// fallback here, so it may as well remove one slash at a time.
			route.GetRedirect().PathRewriteSpecifier = &routev3.RedirectAction_PrefixRewrite{PrefixRewrite: "/"}
		}
	}
	return encode(&routev3.VirtualHost{Routes: []*routev3.Route{route}})
}

// matchDepth returns the number of leading segments of a path that the host's rules depend on, or wholePath for
// all. Repeated slashes after those cannot select another rule, so mergeSlashes leaves them alone. Guards do
// not count, because they match repeated slashes.
func matchDepth(h *lb.Host) (depth int) {
	for _, rule := range h.Rules {
		switch {
		case rule.PathType == lb.PathRegex || rule.RewritePrefix != "":
			return wholePath
		case rule.PathType == lb.PathExact || rule.Path != "/":
			depth = max(depth, strings.Count(rule.Path, "/"))
		}
	}
	return min(depth, wholePath)
}

// matchRepeatedSlashes matches the paths that have an empty segment among the first depth ones, such as /a//b
// for depth 2. mergeSlashes merges only those, because only they could select another rule.
func matchRepeatedSlashes(depth int) *routev3.RouteMatch {
	if depth == 1 {
		return &routev3.RouteMatch{PathSpecifier: &routev3.RouteMatch_Prefix{Prefix: "//"}}
	}
	expression := ".*//.*"
	if depth < wholePath {
		expression = fmt.Sprintf("(?:/[^/]+){0,%d}//.*", depth-1)
	}

	// Envoy checks the headers first, which spares most requests the expression.
	return &routev3.RouteMatch{
		PathSpecifier: &routev3.RouteMatch_SafeRegex{SafeRegex: &matcherv3.RegexMatcher{Regex: expression}},
		Headers:       []*routev3.HeaderMatcher{headerMatcher(":path", containsMatcher("//"))},
	}
}

// servedRoutes returns the routes on which a request may continue after its repeated slashes are merged, so
// that filtersForAll can compare their filters. It omits those without a backend and without filters, which
// only answer or redirect, so that further filters do no harm.
func servedRoutes(h *lb.Host, parts []*routePart) []*routev3.Route {
	var all routev3.VirtualHost
	for _, part := range parts {
		if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(part.served(h), &all); err != nil {
			panic(err) // The message is a result of encode.
		}
	}
	for _, route := range all.Routes {
		removeCompression(route) // Rules that differ in it must not cause a redirect.
	}
	return slices.DeleteFunc(all.Routes, func(r *routev3.Route) bool {
		return r.GetRoute() == nil && len(r.TypedPerFilterConfig) == 0
	})
}

// filtersForAll returns the filter settings for the route that merges repeated slashes. Envoy selects a
// request's filters only once, so that route must enable those of all routes on which the request may continue,
// or a restriction would be skipped. It reports false if the routes differ in a filter that would keep the
// first route's settings. Clients must then be redirected instead.
func filtersForAll(routes []*routev3.Route) (map[string]*anypb.Any, bool) {
	filters := map[string]*anypb.Any{}
	for _, route := range routes {
		for name, settings := range route.TypedPerFilterConfig {
			filters[name] = settings
		}
	}

	for name, settings := range filters {
		differs := func(r *routev3.Route) bool { return !proto.Equal(r.TypedPerFilterConfig[name], settings) }
		if slices.Contains(rematchingFilters, name) {
			filters[name] = enabledWithoutSettings()
		} else if slices.ContainsFunc(routes, differs) {
			return nil, false
		}
	}
	return filters, true
}

// answerRematch answers the ext_authz calls for a path with repeated slashes. To mergeFilter, it returns the
// merged path, with which Envoy matches the routes again. Such a request has the authentication filters of all
// the host's rules enabled, so a call without settings means that its new route needs no such check, and is
// allowed. It returns nil for ordinary calls, which the caller must authenticate.
func answerRematch(in *authv3.AttributeContext) *authv3.CheckResponse {
	allowed := &authv3.OkHttpResponse{}
	switch settings := in.GetContextExtensions(); {
	case settings[mergeKey] != "":
		// Replacing invalid bytes can lengthen a path. The route then redirects the client.
		if merged := validText(withMergedSlashes(accessRequest(in).URI)); len(merged) <= lb.MaxPathBytes {
			allowed.Headers = []*corev3.HeaderValueOption{setHeader(":path", merged)}
		}
	case len(settings) > 0:
		return nil
	}
	return &authv3.CheckResponse{HttpResponse: &authv3.CheckResponse_OkResponse{OkResponse: allowed}}
}

func withMergedSlashes(uri string) string {
	path, _, _ := strings.Cut(uri, "?")
	return repeatedSlashesRegexp.ReplaceAllLiteralString(path, "/") + uri[len(path):]
}
