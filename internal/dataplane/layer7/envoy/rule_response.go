package envoy

import (
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// applyResponse makes a route answer with the rule's fixed status, body and Location. It must run after
// applyHeaderChanges.
func applyResponse(route *routev3.Route, rule *lb.Rule) {
	action := route.GetDirectResponse()
	if action == nil || rule.Response == nil {
		return
	}
	action.Status = uint32(rule.Response.Status)
	if rule.Response.Body != "" {
		action.Body = inline([]byte(rule.Response.Body))
	}
	route.Metadata = reasonMetadata(layer7.ReasonFixedResponse)
	if rule.Response.Location != "" {
		route.Metadata = reasonMetadata(layer7.ReasonRedirect)
		route.ResponseHeadersToAdd = append(route.ResponseHeadersToAdd, setHeader("location", templateFormat(rule.Response.Location)))
	}
}
