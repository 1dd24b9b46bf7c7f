package envoy

import (
	xdscorev3 "github.com/cncf/xds/go/xds/core/v3"
	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	matchingv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/matching/v3"
	actionv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/common/matcher/action/v3"
	routerv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// ruleFeature implements some of the fields of lb.Rule. Each one has a file of its own.
type ruleFeature struct {
	implements lb.Features
	// apply adds the rule's settings to a route, which already has its type of action.
	//
	// Escape a tenant's string before putting it into a field that Envoy formats, such as a header
	// value: %ENVIRONMENT(NAME)% would reveal Envoy's environment.
	apply func(*routev3.Route, *lb.Rule)
	// filter, if set, is the HTTP filter that apply enables for the route.
	filter *httpFilter
}

// ruleFeatures is in the order of the filter chain, so the access restrictions come first.
var ruleFeatures = []ruleFeature{
	{implements: matchFeatures, apply: applyMatch},
	// Preflight requests have no credentials, and reach no backend.
	{implements: lb.FeatureCORS, apply: applyCORS, filter: &corsFilter},
	{apply: applyGRPCWeb, filter: &grpcWebFilter},
	{implements: lb.FeatureDeniedSources, apply: applyDeniedSources, filter: &deniedSourcesFilter},
	{implements: lb.FeatureSourceRanges, apply: applySourceRanges, filter: &ruleSourcesFilter},
	// The limits also apply to attempts to guess a password.
	{implements: lb.FeatureClientLimits, apply: applyClientLimits, filter: &clientLimitsFilter},
	{implements: lb.FeatureHeaderChanges, apply: applyHeaderAliases, filter: &headerAliasesFilter},
	{implements: lb.FeatureAuthentication, apply: applyPassword, filter: &passwordFilter},
	{implements: lb.FeatureAuthentication, apply: applyAuthentication, filter: &authenticationFilter},
	{implements: lb.FeatureBodyLimit, apply: applyBodyLimit, filter: &bodyLimitFilter},
	{implements: lb.FeatureTemplates, apply: applyReservation, filter: &reservationFilter},
	{implements: lb.FeatureSplit, apply: applyDestination},
	{implements: lb.FeatureMirrors, apply: applyMirrors},
	{implements: lb.FeatureRedirect, apply: applyRedirect},
	{implements: lb.FeatureRewrite, apply: applyRewrites},
	{implements: lb.FeatureHeaderChanges | lb.FeatureTemplates, apply: applyHeaderChanges},
	{implements: lb.FeatureCORS, apply: applyVaryOrigin},
	{implements: lb.FeatureResponses, apply: applyResponse},
	{implements: lb.FeatureAffinity, apply: applyAffinity, filter: &sessionFilter},
	{implements: lb.FeatureResponseRewrites, apply: applyResponseRewrites, filter: &responseRewritesFilter},
	{implements: lb.FeatureCompression, apply: applyCompression},
	{implements: lb.FeatureRetries, apply: applyRetry},
	{implements: lb.FeatureTimeout | lb.FeatureIdleTimeout, apply: applyTimeouts},
	{implements: lb.FeatureErrorPages, apply: applyErrorPages, filter: &errorPagesFilter},
	{apply: applyBufferBody, filter: &bufferBodyFilter},
}

// Features implements layer7.Server.
func (*Server) Features() lb.Features {
	features := listenerFeatures | backendFeatures | lb.FeatureBlock
	for _, f := range ruleFeatures {
		features |= f.implements
	}
	return features
}

// httpFilter is an HTTP filter that runs only for the routes that enable it.
type httpFilter struct {
	name   string
	config proto.Message
	// skipIf lists the kinds of requests that the filter must not see. A filter that restricts access must
	// have none, because the client decides what kind its request is.
	skipIf []*xdsmatcherv3.Matcher_MatcherList_Predicate
}

// enable makes the filter run for a route, with the given settings.
func (f *httpFilter) enable(route *routev3.Route, settings proto.Message) {
	if route.TypedPerFilterConfig == nil {
		route.TypedPerFilterConfig = map[string]*anypb.Any{}
	}
	route.TypedPerFilterConfig[f.name] = pack(settings)
}

// enableWithoutSettings makes the filter run for a route, as the listener configures it.
func (f *httpFilter) enableWithoutSettings(route *routev3.Route) { f.enable(route, onlyEnabled()) }

func onlyEnabled() *routev3.FilterConfig { return &routev3.FilterConfig{Config: &anypb.Any{}} }

// listenerConfig returns the filter's configuration, wrapped so that the requests in skipIf skip it.
func (f *httpFilter) listenerConfig() proto.Message {
	if len(f.skipIf) == 0 {
		return f.config
	}

	skip := &xdscorev3.TypedExtensionConfig{Name: "skip", TypedConfig: pack(&actionv3.SkipFilter{})}
	list := &xdsmatcherv3.Matcher_MatcherList{}
	for _, predicate := range f.skipIf {
		list.Matchers = append(list.Matchers, &xdsmatcherv3.Matcher_MatcherList_FieldMatcher{
			Predicate: predicate,
			OnMatch:   &xdsmatcherv3.Matcher_OnMatch{OnMatch: &xdsmatcherv3.Matcher_OnMatch_Action{Action: skip}},
		})
	}
	return &matchingv3.ExtensionWithMatcher{
		XdsMatcher:      &xdsmatcherv3.Matcher{MatcherType: &xdsmatcherv3.Matcher_MatcherList_{MatcherList: list}},
		ExtensionConfig: &corev3.TypedExtensionConfig{Name: f.name, TypedConfig: pack(f.config)},
	}
}

// enabledWithoutSettings returns an entry of TypedPerFilterConfig that only makes its filter run.
func enabledWithoutSettings() *anypb.Any { return pack(onlyEnabled()) }

// httpFilterChain returns a listener's HTTP filters in the order of execution. All but the router are disabled by
// default, and each route or table enables those that it needs. A rule can therefore start to use a feature without
// changing the listener, which would drain its connections.
func httpFilterChain(l *layer7.Listener) (chain []*hcmv3.HttpFilter) {
	filters := []*httpFilter{&markFilter, &listenerSourcesFilter, &checksFilter, &blockFilter, &dotSegmentsFilter, &mergeFilter, &refusalPagesFilter}
	for _, f := range ruleFeatures {
		if f.filter != nil {
			filters = append(filters, f.filter)
		}
	}
	if usesReconnectFilter(l) {
		filters = append(filters, &reconnectFilter)
	}

	for _, f := range filters {
		chain = append(chain, &hcmv3.HttpFilter{
			Name:       f.name,
			ConfigType: &hcmv3.HttpFilter_TypedConfig{TypedConfig: pack(f.listenerConfig())},
			Disabled:   true,
		})
	}

	// The router's own statistics of status codes would take 4% of a request's time, and requestCounters has them too.
	settings := &routerv3.Router{SuppressEnvoyHeaders: true, DynamicStats: wrapperspb.Bool(false)}
	router := &hcmv3.HttpFilter{
		Name:       "router",
		ConfigType: &hcmv3.HttpFilter_TypedConfig{TypedConfig: pack(settings)},
	}
	return append(chain, router)
}
