package contour

import (
	"cmp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// httpProxySpec returns the spec of the HTTPProxy for a host.
func httpProxySpec(class *v1alpha1.ClassContour, h *lb.Host, backends map[lb.PoolID]lb.Backend) fields {
	host := fields{"fqdn": h.Name}
	spec := fields{"virtualhost": host}
	if class.IngressClassName != "" {
		spec["ingressClassName"] = class.IngressClassName
	}

	secret := class.DefaultCertificateSecret
	if h.Certificate.Name != "" {
		secret = secretName(h.Certificate.Name)
	}

	terminatesTLS := false
	switch {
	case len(h.Passthrough) > 0 && h.Passthrough[0].Backend.Pool != "":
		host["tls"] = fields{"passthrough": true}
		spec["tcpproxy"] = fields{"services": services(h.Passthrough[0].Backend.Pool, lb.Backend{})}
	case secret != "":
		host["tls"] = fields{"secretName": secret}
		terminatesTLS = true
	}

	spec["routes"] = httpProxyRoutes(h.Steps(lb.EscapedPaths), backends, terminatesTLS)
	return spec
}

// httpProxyRoutes returns the routes of an HTTPProxy. Contour tries exact paths first and then the
// longest prefix. That gives the same result as the order of rules once the conditions that an
// earlier rule covers are left out.
func httpProxyRoutes(steps []lb.Step, backends map[lb.PoolID]lb.Backend, terminatesTLS bool) []any {
	var seen []condition
	var ordered []conditionalRoute
	for _, step := range steps {
		if step.Guard != lb.NoGuard {
			ordered = append(ordered, guardRoute(step))
			continue
		}
		for _, c := range conditions(step.Rule) {
			if slices.ContainsFunc(seen, c.coveredBy) {
				continue
			}
			seen = append(seen, c)
			ordered = append(ordered, conditionalRoute{c, action(step.Rule, backends, terminatesTLS)})
		}
	}
	keepOrder(ordered)

	var routes []any
	for _, r := range ordered {
		r.action["conditions"] = []any{fields{r.kind: r.path}}
		routes = append(routes, r.action)
	}

	if len(routes) == 0 { // Contour rejects an HTTPProxy without routes.
		return []any{fields{
			"directResponsePolicy": fields{"statusCode": int64(404)},
			"permitInsecure":       true,
		}}
	}
	return routes
}

// condition is a path match of an HTTPProxy. kind is "exact", "prefix" or "regex".
type condition struct{ kind, path string }

func (c condition) coveredBy(other condition) bool {
	return c == other || other.kind == "prefix" && strings.HasPrefix(c.path, other.path)
}

// conditions returns the alternative conditions that together match a rule's path. Contour compares
// prefixes by character, so its prefix /foo would also match /foobar. A rule with the prefix /foo therefore
// becomes the exact path /foo and the prefix /foo/.
func conditions(r *lb.Rule) []condition {
	switch {
	case strings.Contains(r.Path, "//"): // It matches no normalized path, but Contour would shorten it.
		return nil
	case r.PathType == lb.PathExact:
		return []condition{{"exact", r.Path}}
	case r.Path == "/":
		return []condition{{"prefix", r.Path}}
	}
	return []condition{{"exact", r.Path}, {"prefix", r.Path + "/"}}
}

// action returns the part of a Contour HTTPProxy route that says what to do with a rule's requests: redirect
// to HTTPS, answer 503 or forward, and which clients are allowed. The caller adds the match conditions.
func action(r *lb.Rule, backends map[lb.PoolID]lb.Backend, terminatesTLS bool) fields {
	route := fields{"permitInsecure": !r.RedirectToHTTPS || !terminatesTLS}
	switch {
	case r.RedirectToHTTPS && !terminatesTLS: // Contour would otherwise serve the request unencrypted.
		route["requestRedirectPolicy"] = fields{"scheme": "https", "statusCode": int64(301)}
	case r.Backend.Pool == "":
		route["directResponsePolicy"] = fields{"statusCode": int64(503)}
	default:
		idleTimeout := cmp.Or(r.IdleTimeout, lb.DefaultRequestIdleTimeout)
		route["services"] = services(r.Backend.Pool, backends[r.Backend.Pool])
		route["enableWebsockets"] = true
		route["requestHeadersPolicy"] = proxyHeadersPolicy()
		route["timeoutPolicy"] = fields{"response": "infinity", "idle": idleTimeout.String()}
		route["retryPolicy"] = fields{"count": int64(2), "retryOn": []any{"connect-failure", "refused-stream"}}
	}

	var allowed []any
	for _, p := range r.Sources {
		// Remote is the peer's address unless Contour is configured to trust X-Forwarded-For.
		allowed = append(allowed, fields{"source": "Remote", "cidr": p.String()})
	}
	if len(allowed) > 0 {
		route["ipAllowPolicy"] = allowed
	}
	return route
}

// services returns the value of an HTTPProxy's services field for a backend, with the protocol that it
// speaks.
func services(pool lb.PoolID, b lb.Backend) []any {
	service := fields{"name": serviceName(pool), "port": servicePort}
	switch {
	case b.HTTP2 && b.TLS:
		service["protocol"] = "h2"
	case b.HTTP2:
		service["protocol"] = "h2c"
	case b.TLS:
		service["protocol"] = "tls"
	}
	return []any{service}
}
