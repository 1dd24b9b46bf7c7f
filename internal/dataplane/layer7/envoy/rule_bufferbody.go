package envoy

import (
	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	bufferv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/buffer/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	tometadatav3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_to_metadata/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// bufferedKey is the metadata that tells the proxy which requests hold a body.
const bufferedKey = "buffered"

// bufferBodyFilter gives uploads a Content-Length, without which backends such as Django read an empty body.
// Envoy's buffer filter refuses the bodies above its limit, so only rules with a lower limit use it, and
// bodyLimitFilter enforces theirs. It must follow the filters that refuse requests, so that only admitted clients
// can fill a buffer.
var bufferBodyFilter = httpFilter{
	name: "buffer-body",
	config: &filterchainv3.FilterChainConfig{DefaultFilterChain: &filterchainv3.FilterChain{Filters: []*corev3.TypedExtensionConfig{
		{Name: "mark-buffered", TypedConfig: pack(markBuffered())},
		{Name: "buffer", TypedConfig: pack(&bufferv3.Buffer{MaxRequestBytes: wrapperspb.UInt32(lb.MaxBufferedBodyBytes)})},
	}}},
	skipIf: []*xdsmatcherv3.Matcher_MatcherList_Predicate{isUpgrade(), hasContentLength()},
}

func applyBufferBody(route *routev3.Route, rule *lb.Rule) {
	if rule.BufferBody && route.GetRoute() != nil {
		bufferBodyFilter.enableWithoutSettings(route)
	}
}

func markBuffered() *tometadatav3.Config {
	return &tometadatav3.Config{RequestRules: []*tometadatav3.Config_Rule{saveHeader(":method", bufferedKey)}}
}

func hasContentLength() *xdsmatcherv3.Matcher_MatcherList_Predicate {
	anyValue := &xdsmatcherv3.RegexMatcher{
		EngineType: &xdsmatcherv3.RegexMatcher_GoogleRe2{GoogleRe2: &xdsmatcherv3.RegexMatcher_GoogleRE2{}},
		Regex:      ".+",
	}
	return inputMatches(
		&matcherv3.HttpRequestHeaderMatchInput{HeaderName: "content-length"},
		&xdsmatcherv3.StringMatcher{MatchPattern: &xdsmatcherv3.StringMatcher_SafeRegex{SafeRegex: anyValue}})
}
