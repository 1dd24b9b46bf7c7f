package envoy

import (
	"net/http"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/proto"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

var redirectCodes = map[int]routev3.RedirectAction_RedirectResponseCode{
	http.StatusMovedPermanently:  routev3.RedirectAction_MOVED_PERMANENTLY,
	http.StatusFound:             routev3.RedirectAction_FOUND,
	http.StatusSeeOther:          routev3.RedirectAction_SEE_OTHER,
	http.StatusTemporaryRedirect: routev3.RedirectAction_TEMPORARY_REDIRECT,
	http.StatusPermanentRedirect: routev3.RedirectAction_PERMANENT_REDIRECT,
}

var standardPorts = map[string]uint32{"http": 80, "https": 443}

// applyRedirect sets the status, scheme and port of a route that redirects. applyRewrites sets its host and path.
func applyRedirect(route *routev3.Route, rule *lb.Rule) {
	action := route.GetRedirect()
	if action == nil {
		return
	}
	to := rule.Redirect
	if rule.RedirectToHTTPS {
		to = &lb.Redirect{Scheme: "https", Status: http.StatusPermanentRedirect}
	} else {
		route.Metadata = reasonMetadata(layer7.ReasonRedirect)
	}
	action.ResponseCode = redirectCodes[to.Status]
	action.PortRedirect = uint32(to.Port)
	if to.Scheme != "" {
		action.SchemeRewriteSpecifier = &routev3.RedirectAction_SchemeRedirect{SchemeRedirect: to.Scheme}
	}
}

// resetRedirectPort keeps the request's port out of a redirect to another scheme. It returns the routes
// that replace route, which must be complete.
func resetRedirectPort(h *lb.Host, route *routev3.Route) []*routev3.Route {
	action := route.GetRedirect()
	scheme := action.GetSchemeRedirect()
	if scheme == "" || action.PortRedirect != 0 || action.HostRedirect != "" {
		return []*routev3.Route{route}
	}

	// Envoy can drop a port only by replacing the whole host.
	if h.Name != "" && !lb.IsWildcard(h.Name) {
		action.HostRedirect = h.Name
		return []*routev3.Route{route}
	}

	// The host is unknown, so a request that names a port gets the scheme's standard one.
	withPort := proto.CloneOf(route)
	withPort.Match.Headers = append(withPort.Match.Headers, headerMatcher(":authority", regexMatcher(`.*:\d+`)))
	withPort.GetRedirect().PortRedirect = standardPorts[scheme]
	return []*routev3.Route{withPort, route}
}
