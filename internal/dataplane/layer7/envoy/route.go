package envoy

import (
	"net/http"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// routePart is a run of consecutive rules of a host that belong to the same Route. Envoy accepts or
// rejects it as a whole.
type routePart struct {
	route lb.ObjectRef
	rules []*lb.Rule
	// encoded is a VirtualHost message with only routes, or the settings of a filter for the whole host.
	encoded []byte
	// matchesAll is true if one of those routes takes every request for the host.
	matchesAll bool
	// needsShortPath is true if checksFilter runs too late for one of them.
	needsShortPath bool
	// rejection is Envoy's error, or empty.
	rejection string
}

// routeParts encodes the rules and guards of a host in their order of evaluation. Consecutive ones of the same Route
// form a part. Envoy validates the parts, so that a rejection can be attributed to one Route.
func routeParts(l *layer7.Listener, h *lb.Host) (parts []*routePart) {
	for _, step := range stepsOf(l, h) {
		ref := layer7.RouteRef(step.Tenant, step.Route)
		if len(parts) == 0 || parts[len(parts)-1].route != ref {
			parts = append(parts, &routePart{route: ref})
		}
		part := parts[len(parts)-1]
		if step.Guard != lb.GuardCapture { // Its rule decides whether the part can be omitted.
			part.rules = append(part.rules, step.Rule)
		}
		part.encoded = append(part.encoded, encodeStep(h, step)...)
		part.matchesAll = part.matchesAll || step.MatchesAll()
		part.needsShortPath = part.needsShortPath || needsShortPath(step)
	}
	return parts
}

// served returns a VirtualHost message with the routes of the part, which is a run of rules of one Route. If
// Envoy has rejected them in validation, they are omitted, so that the rest of the host still works. If one of
// those rules restricts access, the message instead refuses all requests that reach it, because a later rule
// would otherwise serve them to everyone.
func (p *routePart) served(h *lb.Host) []byte {
	if p.rejection == "" {
		return p.encoded
	}
	for _, rule := range p.rules {
		if denial := rule.Unmatchable(); denial != nil {
			return encodeRule(h, denial)
		}
	}
	return nil
}

// routeName returns the name of a Route's routes in Envoy, which attributes requests to it. route may be empty.
func routeName(tenant lb.TenantID, route string) string {
	if route == "" {
		return ""
	}
	return string(tenant) + "/" + route
}

// primaryRouteName returns the name of the routes of a host that belong to no rule.
func primaryRouteName(h *lb.Host) string { return routeName(h.Tenant, h.PrimaryRoute) }

func parseRouteName(name string) lb.ObjectRef {
	tenant, route, _ := strings.Cut(name, "/")
	if tenant == "" {
		return lb.ObjectRef{}
	}
	return layer7.RouteRef(lb.TenantID(tenant), route)
}

// encodeRule returns the Envoy routes for a rule, as an encoded VirtualHost message. It chooses the action (redirect,
// forward, or status 503 without a backend), and lets each of ruleFeatures add its settings. CORS, upgrades and
// gRPC-Web can need further routes, which go first.
func encodeRule(h *lb.Host, rule *lb.Rule) []byte {
	route := &routev3.Route{
		Name:  routeName(rule.Tenant, rule.Route),
		Match: &routev3.RouteMatch{Headers: hostConditions(h)},
	}
	switch {
	case rule.RedirectToHTTPS || rule.Redirect != nil:
		route.Action = &routev3.Route_Redirect{Redirect: &routev3.RedirectAction{}}
	case rule.Backend != lb.BackendID{} || len(rule.Split) > 0:
		route.Action = &routev3.Route_Route{Route: &routev3.RouteAction{}}
	case rule.CORS != nil && rule.Response == nil:
		// Envoy adds headers to refusals only on a forwarding route. Its cluster does not exist, which gives status 503.
		route.Action = &routev3.Route_Route{Route: &routev3.RouteAction{}}
	default:
		route.Action = directResponse(http.StatusServiceUnavailable)
	}
	for _, f := range ruleFeatures {
		f.apply(route, rule)
	}
	routes := corsRoutes(route, rule.CORS)
	if rule.HTTP1Upgrades && route.GetRoute() != nil {
		routes = append(routes, upgradeRoute(route, rule))
		matchUpgrades(route, false)
	}
	if rule.GRPCWeb && route.GetRoute() != nil {
		routes = append(routes, grpcWebTextRoute(route))
		matchGRPCWebText(route, false)
	}

	host := &routev3.VirtualHost{}
	for _, r := range append(routes, route) {
		host.Routes = append(host.Routes, resetRedirectPort(h, r)...)
	}
	return encode(host)
}

func directResponse(status uint32) *routev3.Route_DirectResponse {
	return &routev3.Route_DirectResponse{DirectResponse: &routev3.DirectResponseAction{Status: status}}
}
