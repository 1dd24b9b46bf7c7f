package contour

import (
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// conditionalRoute is a route of an HTTPProxy whose condition can still change.
type conditionalRoute struct {
	condition
	action fields
}

func guardRoute(guard lb.Step) conditionalRoute {
	return conditionalRoute{
		// Contour requires a slash at the start. This one matches nothing.
		condition: condition{"regex", "/{0}(?:" + guard.Path + ")"},
		action: fields{
			"directResponsePolicy": fields{"statusCode": int64(guard.Guard.Status())},
			"permitInsecure":       true,
		},
	}
}

// keepOrder modifies the conditions so that Contour keeps guards in their place among the prefixes. It
// tries all expressions before any prefix, and the longest expression first. The prefixes before the last
// guard therefore become expressions, and each expression is padded to be longer than the next.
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

// proxyHeadersPolicy applies lb.ProxyHeaders as far as an HTTPProxy can. Contour rejects the aliases,
// because they have underscores. The public port is unknown, so that header is removed.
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
