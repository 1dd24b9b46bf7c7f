package envoy

import (
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"fairlead.dev/fairlead/internal/lb"
)

func applyHeaderChanges(route *routev3.Route, rule *lb.Rule) {
	route.RequestHeadersToRemove = rule.RequestHeaders.Remove
	route.RequestHeadersToAdd = headersToAdd(rule.RequestHeaders)
	route.ResponseHeadersToRemove = rule.ResponseHeaders.Remove
	route.ResponseHeadersToAdd = headersToAdd(rule.ResponseHeaders)
}

func applyShareHeaders(weight *routev3.WeightedCluster_ClusterWeight, headers *lb.ShareHeaders) {
	if headers == nil {
		return
	}
	weight.RequestHeadersToRemove = headers.Request.Remove
	weight.RequestHeadersToAdd = headersToAdd(headers.Request)
	weight.ResponseHeadersToRemove = headers.Response.Remove
	weight.ResponseHeadersToAdd = headersToAdd(headers.Response)
}

func headersToAdd(changes lb.HeaderChanges) (options []*corev3.HeaderValueOption) {
	for _, h := range changes.Set {
		options = append(options, setHeader(h.Name, escapeFormat(h.Value)))
	}
	for _, h := range changes.Add {
		options = append(options, &corev3.HeaderValueOption{Header: &corev3.HeaderValue{Key: h.Name, Value: escapeFormat(h.Value)}})
	}
	return options
}

// setHeader replaces all values of a header with the result of an Envoy format string.
func setHeader(name, format string) *corev3.HeaderValueOption {
	return &corev3.HeaderValueOption{
		Header:       &corev3.HeaderValue{Key: name, Value: format},
		AppendAction: corev3.HeaderValueOption_OVERWRITE_IF_EXISTS_OR_ADD,
	}
}

// escapeFormat returns an Envoy format string that stands for the literal text.
func escapeFormat(text string) string { return strings.ReplaceAll(text, "%", "%%") }
