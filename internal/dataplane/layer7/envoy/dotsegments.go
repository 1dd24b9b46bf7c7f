package envoy

import (
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	faultv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/fault/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	"google.golang.org/protobuf/types/known/anypb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Nearly every host with a path other than "/" needs lb.GuardDotSegments. As a route, it would take up to
// 19 kB for each of them. Instead, a table holds the expression once, in the settings of a fault filter.
// Those settings would enable the filter for all hosts, so it is nested in another, which a host enables.

// dotSegmentsFault names the inner filter.
const dotSegmentsFault = "dot-segments-fault"

var dotSegmentsFilter = httpFilter{name: "dot-segments", config: &filterchainv3.FilterChainConfig{
	DefaultFilterChain: &filterchainv3.FilterChain{
		Filters: []*corev3.TypedExtensionConfig{{Name: dotSegmentsFault, TypedConfig: pack(&faultv3.HTTPFault{})}},
	},
}}

// dotSegmentsSettings returns a table's settings for dotSegmentsFault.
func dotSegmentsSettings() *faultv3.HTTPFault {
	// The header includes the query. With HTTP/2, that can be invalid UTF-8, which only \C matches.
	path := strings.ReplaceAll(lb.EscapedPaths.HiddenDotSegments(), ".*", "[^?]*")
	return refusal(lb.GuardDotSegments.Status(), headerMatcher(":path", regexMatcher(`(?:`+path+`)(?:\?\C*)?`)))
}

// refuseDotSegments returns a VirtualHost message that enables dotSegmentsFilter for all routes.
func refuseDotSegments() []byte {
	filters := map[string]*anypb.Any{dotSegmentsFilter.name: enabledWithoutSettings()}
	return encode(&routev3.VirtualHost{TypedPerFilterConfig: filters})
}
