package envoy

import (
	"slices"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	grpcwebv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/grpc_web/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// grpcWebFilter translates the gRPC-Web calls of browsers to gRPC, and leaves other requests alone. It precedes the
// access restrictions, so that it also translates their refusals.
var grpcWebFilter = httpFilter{name: "grpc-web", config: &grpcwebv3.GrpcWeb{}}

func applyGRPCWeb(route *routev3.Route, rule *lb.Rule) {
	if rule.GRPCWeb && route.GetRoute() != nil {
		grpcWebFilter.enableWithoutSettings(route)
	}
}

// grpcWebTextRoute returns a copy of a rule's route that takes only the calls in base64, and keeps no copy of their
// bodies for retries. grpcWebFilter pauses such a body whenever it has fewer than four characters to decode. When
// a filter resumes, Envoy forwards the stream's buffer, which also holds the router's copy. The backend would get the
// start of the body twice.
func grpcWebTextRoute(original *routev3.Route) *routev3.Route {
	route := proto.CloneOf(original)
	matchGRPCWebText(route, true)
	route.RequestBodyBufferLimit = wrapperspb.UInt64(0)
	return route
}

// matchGRPCWebText limits a route to the calls in base64, or to all other requests. As with matchUpgrades, only one of
// the two routes then evaluates the rule's regular expressions.
func matchGRPCWebText(route *routev3.Route, isText bool) {
	condition := headerMatcher("content-type", containsMatcher("application/grpc-web-text"))
	condition.InvertMatch = !isText
	condition.TreatMissingHeaderAsEmpty = true
	route.Match.Headers = slices.Insert(route.Match.Headers, 0, condition)
}
