package envoy

import (
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Many backends, such as Django, read an empty body unless the request has a Content-Length. Envoy's buffer filter
// would add one, but refuses the bodies above its limit instead of streaming them. Two other filters do the work:
// one waits for the body, and the next adds the header if the body is complete.
//
// They run on a copy of the rule's route, because only a route can enlarge the buffer of a request. Other requests
// therefore keep their small buffer, and pass no further filter.

const (
	// bufferedMark is the reason in the metadata of those copies. It tells the proxy which requests hold a body.
	bufferedMark = "buffered"

	// bodyLengthHeader exists only within bodyLengthFilter. Clients cannot send a header with this prefix.
	bodyLengthHeader = lb.EnvoyHeaderPrefix + "body-length"

	// readAheadBytes is the most that one read adds to a body beyond the size at which holdBodyFilter stops waiting.
	readAheadBytes = 2 * streamWindowBytes
)

// holdBodyFilter waits for the end of a body, or for more than lb.MaxBufferedBodyBytes. It then fails to reach a
// server that does not exist, and lets the request continue. It does not wait for the data of an upgrade.
var holdBodyFilter = httpFilter{name: "hold-body", config: &extauthzv3.ExtAuthz{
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
}}

// bodyLengthFilter sets Content-Length if the request is complete. Until then, REQUEST_DURATION is empty, and
// Envoy sets no header to an empty value.
var bodyLengthFilter = httpFilter{name: "body-length", config: &headermutationv3.HeaderMutation{
	Mutations: &headermutationv3.Mutations{RequestMutations: []*mutationrulesv3.HeaderMutation{
		headerReplacement(bodyLengthHeader, "%REQUEST_DURATION%"),
		headerMutation(replaceHeader(bodyLengthHeader, "%BYTES_RECEIVED%")),
		headerReplacement("content-length", "%REQ("+bodyLengthHeader+")%"),
		headerRemoval(bodyLengthHeader),
	}},
}}

// bufferingRoute returns a copy of the route of a rule that takes its uploads without a Content-Length.
func bufferingRoute(original *routev3.Route) *routev3.Route {
	// A route cannot tell whether a request has a body. One prefix selects POST, PUT and PATCH.
	isUpload := headerMatcher(":method", &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_Prefix{Prefix: "P"}})
	lacksLength := &routev3.HeaderMatcher{
		Name:                 "content-length",
		HeaderMatchSpecifier: &routev3.HeaderMatcher_PresentMatch{PresentMatch: false},
	}

	route := proto.CloneOf(original)
	route.Match.Headers = append(route.Match.Headers, isUpload, lacksLength)
	route.RequestBodyBufferLimit = wrapperspb.UInt64(lb.MaxBufferedBodyBytes + readAheadBytes)
	route.Metadata = reasonMetadata(bufferedMark)
	if route.TypedPerFilterConfig == nil {
		route.TypedPerFilterConfig = map[string]*anypb.Any{}
	}
	route.TypedPerFilterConfig[holdBodyFilter.name] = enabledWithoutSettings()
	route.TypedPerFilterConfig[bodyLengthFilter.name] = enabledWithoutSettings()
	return route
}

func buffersBodies(route *routev3.Route) bool { return route.RequestBodyBufferLimit != nil }
