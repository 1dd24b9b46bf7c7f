package envoy

import (
	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// bodyLimitType streams the body, unlike the buffer filter, so a large limit costs no memory. Its Go
// type needs a newer gRPC than Kubernetes uses, so the message is encoded by hand.
const (
	bodyLimitType        = "type.googleapis.com/envoy.extensions.filters.http.body_size_limit.v3.BodySizeLimit"
	maxRequestBytesField = 1
)

// bodyLimitFilter runs a filter that the route supplies, because bodyLimitType has no settings per
// route. The messages of a WebSocket must not count as a request body.
var bodyLimitFilter = httpFilter{
	name:   "body-limit",
	config: &filterchainv3.FilterChainConfig{},
	skipIf: []*xdsmatcherv3.Matcher_MatcherList_Predicate{isUpgrade()},
}

// applyBodyLimit makes Envoy refuse requests whose body exceeds the rule's MaxBodyBytes.
func applyBodyLimit(route *routev3.Route, rule *lb.Rule) {
	if rule.MaxBodyBytes <= 0 {
		return
	}
	limit := &anypb.Any{
		TypeUrl: bodyLimitType,
		Value:   appendField(nil, maxRequestBytesField, encode(wrapperspb.UInt64(uint64(rule.MaxBodyBytes)))),
	}
	bodyLimitFilter.enable(route, &filterchainv3.FilterChainConfigPerRoute{FilterChain: &filterchainv3.FilterChain{
		Filters: []*corev3.TypedExtensionConfig{{Name: "limit", TypedConfig: limit}},
	}})
}
