package envoy

import (
	"fmt"
	"slices"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

func applyHeaderChanges(route *routev3.Route, rule *lb.Rule) {
	route.RequestHeadersToRemove = headersToRemove(rule.RequestHeaders)
	route.RequestHeadersToAdd = headersToAdd(rule.RequestHeaders)
	route.ResponseHeadersToRemove = headersToRemove(rule.ResponseHeaders)
	route.ResponseHeadersToAdd = headersToAdd(rule.ResponseHeaders)
}

func applyShareHeaders(weight *routev3.WeightedCluster_ClusterWeight, headers *lb.ShareHeaders) {
	if headers == nil {
		return
	}
	weight.RequestHeadersToRemove = headersToRemove(headers.Request)
	weight.RequestHeadersToAdd = headersToAdd(headers.Request)
	weight.ResponseHeadersToRemove = headersToRemove(headers.Response)
	weight.ResponseHeadersToAdd = headersToAdd(headers.Response)
}

func headersToAdd(changes lb.HeaderChanges) (options []*corev3.HeaderValueOption) {
	for _, h := range changes.Set {
		options = append(options, setHeader(h.Name, headerFormat(h)))
	}
	for _, h := range changes.Add {
		options = append(options, &corev3.HeaderValueOption{Header: &corev3.HeaderValue{Key: h.Name, Value: headerFormat(h)}})
	}
	return options
}

func headerFormat(h lb.Header) string {
	if h.Template {
		return templateFormat(lb.Template(h.Value))
	}
	if h.SkipErrors {
		return "%CEL(response.code in [200, 201, 204, 206, 301, 302, 303, 304, 307, 308] ? " + quoteForCEL(h.Value) + " : '')%"
	}
	return escapeFormat(h.Value)
}

// quoteForCEL returns a CEL string literal for a tenant's header value, which must be ASCII. It escapes the
// characters that are special in CEL, or in the Envoy format string around it, so that the value cannot inject
// an expression.
func quoteForCEL(text string) string {
	var quoted strings.Builder
	for _, c := range []byte(text) {
		if strings.IndexByte(`'"\%()`, c) >= 0 {
			fmt.Fprintf(&quoted, `\x%02x`, c)
		} else {
			quoted.WriteByte(c)
		}
	}
	return "'" + quoted.String() + "'"
}

// headersToRemove includes the headers whose new value can be empty, because Envoy keeps the previous one in
// that case. A client could then forge the header. A template that reads its own header keeps it.
func headersToRemove(changes lb.HeaderChanges) []string {
	names := slices.Clone(changes.Remove)
	for _, h := range changes.Set {
		if h.Value == "" || h.Template && !strings.Contains(strings.ToLower(h.Value), "${header."+h.Name+"}") {
			names = append(names, h.Name)
		}
	}
	return names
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
