package envoy

import (
	xdscorev3 "github.com/cncf/xds/go/xds/core/v3"
	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	asyncfilesv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/async_files/v3"
	matchingv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/matching/v3"
	compositev3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/composite/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	bufferv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/file_system_buffer/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	tometadatav3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_to_metadata/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Many backends, such as Django, read an empty body unless the request has a Content-Length. Envoy's buffer filter
// would add one, but refuses the bodies above its limit instead of streaming them. Four other filters do the work
// together, and run only for uploads without that header. Other requests keep their small buffer.
//
// A second route for each rule could select those uploads too, and could enlarge their buffer itself. But Envoy would
// then need almost three times as long for each change of a table.

const (
	// bufferedKey is the metadata that tells the proxy which requests hold a body.
	bufferedKey = "buffered"

	// bodyLengthHeader exists only within addBodyLength. Clients cannot send a header with this prefix.
	bodyLengthHeader = lb.EnvoyHeaderPrefix + "body-length"

	// readAheadBytes is the most that one read adds to a body beyond the size at which holdBody stops waiting.
	readAheadBytes = 2 * streamWindowBytes
)

// bufferBodyFilter must follow the filters that refuse requests, so that only admitted clients can fill a buffer.
// A composite filter cannot resume its own chain, so each filter that pauses the request ends one.
var bufferBodyFilter = httpFilter{name: "buffer-body", config: &filterchainv3.FilterChainConfig{
	DefaultFilterChain: &filterchainv3.FilterChain{Filters: []*corev3.TypedExtensionConfig{
		forUploadsWithoutLength("enlarge-buffer", markBuffered(), enlargeBuffer()),
		forUploadsWithoutLength("hold-body", holdBody()),
		forUploadsWithoutLength("add-body-length", addBodyLength()),
	}},
}}

func applyBufferBody(route *routev3.Route, rule *lb.Rule) {
	if !rule.BufferBody || route.GetRoute() == nil {
		return
	}
	if route.TypedPerFilterConfig == nil {
		route.TypedPerFilterConfig = map[string]*anypb.Any{}
	}
	route.TypedPerFilterConfig[bufferBodyFilter.name] = enabledWithoutSettings()
}

// forUploadsWithoutLength returns a filter that runs the filters in configs only for POST, PUT and PATCH
// requests that have no Content-Length and are not upgrades. bufferBodyFilter buffers such bodies to add that
// header, without which backends such as Django read an empty body. Envoy creates none of the filters for other
// requests.
func forUploadsWithoutLength(name string, configs ...proto.Message) *corev3.TypedExtensionConfig {
	var filters []*corev3.TypedExtensionConfig
	for _, config := range configs {
		filters = append(filters, &corev3.TypedExtensionConfig{Name: name, TypedConfig: pack(config)})
	}

	header := func(name string) *matcherv3.HttpRequestHeaderMatchInput {
		return &matcherv3.HttpRequestHeaderMatchInput{HeaderName: name}
	}

	// A matcher cannot tell whether a request has a body. One prefix selects POST, PUT and PATCH.
	isUpload := inputMatches(header(":method"), &xdsmatcherv3.StringMatcher{MatchPattern: &xdsmatcherv3.StringMatcher_Prefix{Prefix: "P"}})
	anyValue := &xdsmatcherv3.RegexMatcher{
		EngineType: &xdsmatcherv3.RegexMatcher_GoogleRe2{GoogleRe2: &xdsmatcherv3.RegexMatcher_GoogleRE2{}},
		Regex:      ".+",
	}
	hasLength := inputMatches(header("content-length"), &xdsmatcherv3.StringMatcher{
		MatchPattern: &xdsmatcherv3.StringMatcher_SafeRegex{SafeRegex: anyValue},
	})
	isUpgrade := inputEquals(header("upgrade"), "websocket") // See disguiseUpgrades.
	all := &xdsmatcherv3.Matcher_MatcherList_Predicate_PredicateList{
		Predicate: []*xdsmatcherv3.Matcher_MatcherList_Predicate{isUpload, negatePredicate(hasLength), negatePredicate(isUpgrade)},
	}

	execute := &compositev3.ExecuteFilterAction{FilterChain: &compositev3.FilterChainConfiguration{TypedConfig: filters}}
	list := &xdsmatcherv3.Matcher_MatcherList{Matchers: []*xdsmatcherv3.Matcher_MatcherList_FieldMatcher{{
		Predicate: &xdsmatcherv3.Matcher_MatcherList_Predicate{MatchType: &xdsmatcherv3.Matcher_MatcherList_Predicate_AndMatcher{AndMatcher: all}},
		OnMatch: &xdsmatcherv3.Matcher_OnMatch{OnMatch: &xdsmatcherv3.Matcher_OnMatch_Action{
			Action: &xdscorev3.TypedExtensionConfig{Name: "buffer", TypedConfig: pack(execute)},
		}},
	}}}
	return &corev3.TypedExtensionConfig{Name: name, TypedConfig: pack(&matchingv3.ExtensionWithMatcher{
		XdsMatcher:      &xdsmatcherv3.Matcher{MatcherType: &xdsmatcherv3.Matcher_MatcherList_{MatcherList: list}},
		ExtensionConfig: &corev3.TypedExtensionConfig{Name: "composite", TypedConfig: pack(&compositev3.Composite{})},
	})}
}

func markBuffered() *tometadatav3.Config {
	return &tometadatav3.Config{RequestRules: []*tometadatav3.Config_Rule{saveHeader(":method", bufferedKey)}}
}

// enlargeBuffer lets Envoy buffer more of one request, so that holdBody can wait for a whole upload and
// Content-Length can be added. It uses the file system buffer filter, because no other one raises that limit
// without refusing larger bodies. The filter passes the body on, and writes no files, because its limit for
// storage is 0.
func enlargeBuffer() *bufferv3.FileSystemBufferFilterConfig {
	stream := &bufferv3.BufferBehavior_StreamWhenPossible_{StreamWhenPossible: &bufferv3.BufferBehavior_StreamWhenPossible{}}
	bypass := &bufferv3.BufferBehavior_Bypass_{Bypass: &bufferv3.BufferBehavior_Bypass{}}
	oneThread := &asyncfilesv3.AsyncFileManagerConfig_ThreadPool_{ThreadPool: &asyncfilesv3.AsyncFileManagerConfig_ThreadPool{ThreadCount: 1}}
	return &bufferv3.FileSystemBufferFilterConfig{
		ManagerConfig: &asyncfilesv3.AsyncFileManagerConfig{Id: "unused", ManagerType: oneThread},
		Request: &bufferv3.StreamConfig{
			Behavior:                &bufferv3.BufferBehavior{Behavior: stream},
			MemoryBufferBytesLimit:  wrapperspb.UInt64(lb.MaxBufferedBodyBytes + readAheadBytes),
			StorageBufferBytesLimit: wrapperspb.UInt64(0),
		},
		Response: &bufferv3.StreamConfig{Behavior: &bufferv3.BufferBehavior{Behavior: bypass}},
	}
}

// holdBody pauses an upload without Content-Length until its body ends or exceeds lb.MaxBufferedBodyBytes, so
// that addBodyLength can add that header. It authorizes nothing, and uses the ext_authz filter only because
// that waits for a body. The filter then fails to reach a server that does not exist, and lets the request
// continue.
func holdBody() *extauthzv3.ExtAuthz {
	return &extauthzv3.ExtAuthz{
		Services: &extauthzv3.ExtAuthz_GrpcService{GrpcService: &corev3.GrpcService{
			TargetSpecifier: &corev3.GrpcService_EnvoyGrpc_{EnvoyGrpc: &corev3.GrpcService_EnvoyGrpc{ClusterName: "none"}},
		}},
		TransportApiVersion: corev3.ApiVersion_V3,
		FailureModeAllow:    true,
		EncodeRawHeaders:    true,
		WithRequestBody: &extauthzv3.BufferSettings{
			MaxRequestBytes:     lb.MaxBufferedBodyBytes + 1,
			AllowPartialMessage: true,
			PackAsBytes:         true,
		},
	}
}

// addBodyLength sets Content-Length if the request is complete. Until then, REQUEST_DURATION is empty, and Envoy
// sets no header to an empty value.
func addBodyLength() *headermutationv3.HeaderMutation {
	return &headermutationv3.HeaderMutation{Mutations: &headermutationv3.Mutations{RequestMutations: []*mutationrulesv3.HeaderMutation{
		headerReplacement(bodyLengthHeader, "%REQUEST_DURATION%"),
		headerMutation(replaceHeader(bodyLengthHeader, "%BYTES_RECEIVED%")),
		headerReplacement("content-length", "%REQ("+bodyLengthHeader+")%"),
		headerRemoval(bodyLengthHeader),
	}}}
}
