package envoy

import (
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/types/known/durationpb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// applyTimeouts sets a rule's response timeout and idle timeout on its Envoy route. Routes that do not forward
// the request, such as redirects, are left unchanged.
func applyTimeouts(route *routev3.Route, rule *lb.Rule) {
	action := route.GetRoute()
	if action == nil {
		return
	}
	action.Timeout = durationpb.New(rule.Timeout) // Zero disables Envoy's default of 15 seconds.
	if rule.IdleTimeout > 0 {
		action.IdleTimeout = durationpb.New(rule.IdleTimeout)
	}
}
