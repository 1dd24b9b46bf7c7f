package contour

import (
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// conditionalRoute is a route of an HTTPProxy. Its condition is kept separate, so that keepOrder can
// rewrite it.
type conditionalRoute struct {
	condition
	action fields
}

// guardRoute converts a guard to a route that refuses the matching requests.
func guardRoute(guard lb.Step) conditionalRoute {
	return conditionalRoute{
		// Contour requires the expression to start with a slash. "/{0}" does, but matches the empty string.
		condition: condition{"regex", "/{0}(?:" + guard.Path + ")"},
		action: fields{
			"directResponsePolicy": fields{"statusCode": int64(guard.Guard.Status())},
			"permitInsecure":       true,
		},
	}
}

// keepOrder rewrites the conditions so that Contour evaluates guards at their position in routes. Contour
// ignores the order of the list: it tries all regular expressions before any prefix, and the longest
// expression first. Guards are expressions, so they would overtake the prefix rules before them.
//
// keepOrder therefore converts the prefixes before the last guard to expressions. It also pads each
// expression to be longer than the next, with a group such as "(?:xxx){0}" that matches the empty string.
func keepOrder(routes []conditionalRoute) {
	nextLength := 0
	for i := range slices.Backward(routes) {
		c := &routes[i].condition
		if c.kind == "prefix" && nextLength > 0 {
			*c = condition{"regex", regexp.QuoteMeta(c.path) + ".*"}
		}
		if c.kind != "regex" {
			continue
		}
		if missing := nextLength + 1 - len(c.path); missing > 0 {
			c.path += "(?:" + strings.Repeat("x", missing) + "){0}"
		}
		nextLength = len(c.path)
	}
}

// proxyHeadersPolicy returns the requestHeadersPolicy that sets or removes the headers in lb.ProxyHeaders,
// so that clients cannot forge them. It cannot remove their header aliases, because Contour rejects names
// with underscores. The public port is unknown, so the header for it is removed.
func proxyHeadersPolicy() fields {
	formats := map[lb.HeaderValue]string{
		lb.ValueClientAddress: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%",
		lb.ValueHost:          "%REQ(:authority)%",
		lb.ValueScheme:        "%REQ(x-forwarded-proto)%",
	}

	var set, remove []any
	for _, h := range lb.ProxyHeaders() {
		if strings.HasPrefix(h.Name, lb.EnvoyHeaderPrefix) { // Contour's Envoy sets or removes these.
			continue
		}
		switch {
		case h.Name == "x-forwarded-proto" || h.Value == lb.ValueRequestID: // Contour's Envoy sets these.
		case formats[h.Value] != "":
			set = append(set, fields{"name": h.Name, "value": formats[h.Value]})
		default:
			remove = append(remove, h.Name)
		}
	}
	return fields{"set": set, "remove": remove}
}
