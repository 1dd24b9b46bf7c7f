package envoy

import (
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	grpcwebv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/grpc_web/v3"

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
