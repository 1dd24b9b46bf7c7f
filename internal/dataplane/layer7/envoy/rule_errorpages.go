package envoy

import (
	"strconv"

	xdscorev3 "github.com/cncf/xds/go/xds/core/v3"
	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	customresponsev3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/custom_response/v3"
	tometadatav3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_to_metadata/v3"
	httprbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	redirectpolicyv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/http/custom_response/redirect_policy/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/proto"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
)

// After an error, Envoy adds errorPageHeader to the request and routes it again. A route at the start of
// the virtual host then selects the error backend. Neither clients nor tenants can set a header with this
// prefix, so that route needs no access restrictions.
const errorPageHeader = lb.EnvoyHeaderPrefix + "error-page"

// requestDurationHeader is a response header that tells errorPagesFilter whether the request is complete.
// Until then, its value is only durationUnit. markFilter removes it.
const (
	requestDurationHeader = lb.EnvoyHeaderPrefix + "request-duration"
	durationUnit          = "ms"
)

// These filters ignore the requests that they have not seen. errorPagesFilter follows the filters that restrict
// access. refusalPagesFilter precedes them, and replaces it for lb.ErrorPages.IncludeRefusals.
var (
	errorPagesFilter   = httpFilter{name: "error-pages", config: &customresponsev3.CustomResponse{}}
	refusalPagesFilter = httpFilter{name: "refusal-pages", config: &customresponsev3.CustomResponse{}}
)

// applyErrorPages replaces the responses that have one of the configured statuses with a page from the rule's error
// backend. Envoy routes the request again internally, with headers that describe the error, and errorPageRoute
// matches it. applyErrorPages must run after applyHeaderChanges.
func applyErrorPages(route *routev3.Route, rule *lb.Rule) {
	pages := rule.ErrorPages
	if pages == nil || route.GetRedirect() != nil {
		return
	}

	headers := []*corev3.HeaderValueOption{
		setHeader(errorPageHeader, escapeFormat(errorCluster(pages))),
		setHeader("x-forwarded-for", "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"), // See keepClient.
		setHeader(lb.ErrorStatusHeader, "%RESPONSE_CODE%"),
		setHeader(lb.ErrorFormatHeader, "%REQ(ACCEPT)%"),
		setHeader("x-original-uri", "%DYNAMIC_METADATA("+metadataNamespace+":"+originalKey+")%"),
	}
	// Without a scheme, Envoy would build the URL from X-Forwarded-Proto, which a rule can change.
	sameURL := &routev3.RedirectAction{SchemeRewriteSpecifier: &routev3.RedirectAction_SchemeRedirect{SchemeRedirect: "http"}}
	policy := &redirectpolicyv3.RedirectPolicy{
		RedirectActionSpecifier: &redirectpolicyv3.RedirectPolicy_RedirectAction{RedirectAction: sameURL},
		RequestHeadersToAdd:     append(headers, headersToAdd(lb.HeaderChanges{Set: pages.SetHeaders})...),
	}
	action := &xdsmatcherv3.Matcher_OnMatch{OnMatch: &xdsmatcherv3.Matcher_OnMatch_Action{
		Action: &xdscorev3.TypedExtensionConfig{Name: "page", TypedConfig: pack(policy)},
	}}
	list := &xdsmatcherv3.Matcher_MatcherList{
		Matchers: []*xdsmatcherv3.Matcher_MatcherList_FieldMatcher{{Predicate: needsPage(pages), OnMatch: action}},
	}

	duration := setHeader(requestDurationHeader, "%REQUEST_DURATION%"+durationUnit)
	route.ResponseHeadersToAdd = append(route.ResponseHeadersToAdd, duration)
	markFilter.enable(route, markOriginal())
	filter := &errorPagesFilter
	if pages.IncludeRefusals {
		filter = &refusalPagesFilter
	}
	filter.enable(route, &customresponsev3.CustomResponse{
		CustomResponseMatcher: &xdsmatcherv3.Matcher{MatcherType: &xdsmatcherv3.Matcher_MatcherList_{MatcherList: list}},
	})
}

func errorCluster(pages *lb.ErrorPages) string {
	return backendUse{id: pages.Backend, kind: forRequests}.clusterName()
}

// needsPage returns the condition under which Envoy replaces a response with a custom error page.
func needsPage(pages *lb.ErrorPages) *xdsmatcherv3.Matcher_MatcherList_Predicate {
	// Envoy cannot route an upgrade or an unfinished upload again. After trying, it would never send an
	// error that has no body.
	upgrades := inputEquals(&matcherv3.HttpRequestHeaderMatchInput{HeaderName: "connection"}, "upgrade") // See dropConnectionOptions.
	isUploading := inputEquals(&matcherv3.HttpResponseHeaderMatchInput{HeaderName: requestDurationHeader}, durationUnit)

	all := &xdsmatcherv3.Matcher_MatcherList_Predicate_PredicateList{}
	all.Predicate = append(all.Predicate, hasAnyStatus(pages.Statuses), negatePredicate(upgrades), negatePredicate(isUploading))
	if pages.ProxyErrorsOnly {
		all.Predicate = append(all.Predicate, inputEquals(&matcherv3.HttpResponseLocalReplyMatchInput{}, "true"))
	}
	return &xdsmatcherv3.Matcher_MatcherList_Predicate{MatchType: &xdsmatcherv3.Matcher_MatcherList_Predicate_AndMatcher{AndMatcher: all}}
}

func negatePredicate(p *xdsmatcherv3.Matcher_MatcherList_Predicate) *xdsmatcherv3.Matcher_MatcherList_Predicate {
	return &xdsmatcherv3.Matcher_MatcherList_Predicate{
		MatchType: &xdsmatcherv3.Matcher_MatcherList_Predicate_NotMatcher{NotMatcher: p},
	}
}

// hasAnyStatus returns an Envoy predicate that matches a response with one of the status codes. It selects the
// responses that a custom error page replaces.
func hasAnyStatus(statuses []int) *xdsmatcherv3.Matcher_MatcherList_Predicate {
	list := &xdsmatcherv3.Matcher_MatcherList_Predicate_PredicateList{}
	for _, status := range statuses {
		list.Predicate = append(list.Predicate, inputEquals(&matcherv3.HttpResponseStatusCodeMatchInput{}, strconv.Itoa(status)))
	}
	if len(list.Predicate) == 1 { // Envoy rejects a list with one predicate.
		return list.Predicate[0]
	}
	return &xdsmatcherv3.Matcher_MatcherList_Predicate{MatchType: &xdsmatcherv3.Matcher_MatcherList_Predicate_OrMatcher{OrMatcher: list}}
}

func inputEquals(input proto.Message, text string) *xdsmatcherv3.Matcher_MatcherList_Predicate {
	return inputMatches(input, &xdsmatcherv3.StringMatcher{MatchPattern: &xdsmatcherv3.StringMatcher_Exact{Exact: text}})
}

func inputMatches(input proto.Message, value *xdsmatcherv3.StringMatcher) *xdsmatcherv3.Matcher_MatcherList_Predicate {
	single := &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate{
		Input:   &xdscorev3.TypedExtensionConfig{Name: "input", TypedConfig: pack(input)},
		Matcher: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_ValueMatch{ValueMatch: value},
	}
	return &xdsmatcherv3.Matcher_MatcherList_Predicate{
		MatchType: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_{SinglePredicate: single},
	}
}

// errorPageRoutes returns a VirtualHost message with the routes that fetch a host's custom error pages, for
// each error backend of its rules. They must be the host's first routes, because Envoy routes a failed request
// again to get its page. They do not enable errorPagesFilter, so a page is never replaced again.
func errorPageRoutes(l *layer7.Listener, parts []*routePart) []byte {
	host := &routev3.VirtualHost{}
	seen := map[lb.BackendID]bool{}
	for _, part := range parts {
		for _, rule := range part.rules {
			if rule.ErrorPages != nil && !seen[rule.ErrorPages.Backend] {
				seen[rule.ErrorPages.Backend] = true
				page := errorPageRoute(l, rule)
				original := routeForOriginal(page, rule)
				// The request for the page keeps the headers that any rule has added, but not its reservation.
				largest := reservation{Tenant: rule.Tenant, Bytes: budget.MaxGrowthBytes}
				requireReservation(page, largest, budget.FreeGrowthBytes)
				host.Routes = append(host.Routes, original, page)
			}
		}
	}
	return encode(host)
}

// originalKey holds the path of a client's request before any rewrite. Envoy's own request for the error page has no metadata.
const originalKey = "original"

func markOriginal() *tometadatav3.Config {
	removeDuration := saveHeader(requestDurationHeader, requestDurationHeader) // The filter removes only what it saves.
	removeDuration.Remove = true
	return &tometadatav3.Config{
		RequestRules:  []*tometadatav3.Config_Rule{saveHeader(":path", originalKey)},
		ResponseRules: []*tometadatav3.Config_Rule{removeDuration},
	}
}

// routeForOriginal keeps a request from counting twice. Envoy moves the failed request to the route of
// the page, and then reports both it and the request for the page. Only the first gets a route with a name.
func routeForOriginal(page *routev3.Route, rule *lb.Rule) *routev3.Route {
	route := proto.CloneOf(page)
	route.Name = routeName(rule.Tenant, rule.Route)
	route.Match.DynamicMetadata = []*matcherv3.MetadataMatcher{hasMark(originalKey)}
	return route
}

// errorPageRoute returns the route that fetches a custom error page from the rule's error backend. It matches the
// internal header that applyErrorPages sets when Envoy routes a failed request again.
func errorPageRoute(l *layer7.Listener, rule *lb.Rule) *routev3.Route {
	name := errorCluster(rule.ErrorPages)
	route := &routev3.Route{
		Match: &routev3.RouteMatch{
			PathSpecifier: &routev3.RouteMatch_Prefix{Prefix: "/"},
			Headers:       []*routev3.HeaderMatcher{headerMatcher(errorPageHeader, exactMatcher(name))},
		},
		Action: &routev3.Route_Route{Route: &routev3.RouteAction{
			ClusterSpecifier: &routev3.RouteAction_Cluster{Cluster: name},
			PathRewrite:      "/",
		}},
		RequestHeadersToRemove: []string{errorPageHeader},
	}
	if l.TrustedProxies.BelievesHeaders() {
		keepClient(route, l.TrustedProxies)
	}
	return route
}

// keepClient is needed because Envoy takes the trusted proxy for the client when it routes a request again.
// The client has already passed the listener's source ranges, and the table has copied X-Forwarded-For.
func keepClient(route *routev3.Route, trusted *lb.TrustedProxies) {
	listenerSourcesFilter.enable(route, &httprbacv3.RBACPerRoute{}) // Without rules, it allows everyone.
	blockFilter.enable(route, &httprbacv3.RBACPerRoute{})

	for _, name := range []string{"x-forwarded-for", "x-real-ip", trusted.Header} {
		if name != "" {
			route.RequestHeadersToAdd = append(route.RequestHeadersToAdd, setHeader(name, "%REQ(X-ORIGINAL-FORWARDED-FOR)%"))
		}
	}
}
