package gatewaygraph

import (
	"regexp"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// fromGRPC converts the rules of a GRPCRoute to those of an HTTPRoute.
func fromGRPC(rules []gwv1.GRPCRouteRule) (out []gwv1.HTTPRouteRule) {
	for _, in := range rules {
		rule := gwv1.HTTPRouteRule{Name: in.Name, Filters: fromGRPCFilters(in.Filters), SessionPersistence: in.SessionPersistence}
		for _, match := range in.Matches {
			rule.Matches = append(rule.Matches, fromGRPCMatch(match))
		}
		for _, ref := range in.BackendRefs {
			converted := gwv1.HTTPBackendRef{BackendRef: ref.BackendRef, Filters: fromGRPCFilters(ref.Filters)}
			rule.BackendRefs = append(rule.BackendRefs, converted)
		}
		out = append(out, rule)
	}
	return out
}

// fromGRPCFilters converts the filters of a GRPCRoute to those of an HTTPRoute, so that one translation serves
// both kinds.
func fromGRPCFilters(filters []gwv1.GRPCRouteFilter) (out []gwv1.HTTPRouteFilter) {
	for _, in := range filters {
		out = append(out, gwv1.HTTPRouteFilter{
			Type:                   gwv1.HTTPRouteFilterType(in.Type),
			RequestHeaderModifier:  in.RequestHeaderModifier,
			ResponseHeaderModifier: in.ResponseHeaderModifier,
			RequestMirror:          in.RequestMirror,
			ExtensionRef:           in.ExtensionRef,
		})
	}
	return out
}

// fromGRPCMatch converts a match of a GRPCRoute to that of an HTTPRoute, so that one translation serves both
// kinds. The gRPC service and method become a path.
func fromGRPCMatch(in gwv1.GRPCRouteMatch) gwv1.HTTPRouteMatch {
	pathType, path := grpcPath(ptr.Deref(in.Method, gwv1.GRPCMethodMatch{}))
	out := gwv1.HTTPRouteMatch{Path: &gwv1.HTTPPathMatch{Type: &pathType, Value: &path}}
	for _, header := range in.Headers {
		out.Headers = append(out.Headers, gwv1.HTTPHeaderMatch{
			Type:  (*gwv1.HeaderMatchType)(header.Type),
			Name:  gwv1.HTTPHeaderName(header.Name),
			Value: header.Value,
		})
	}
	return out
}

// grpcPath returns the path that selects the calls of a method. The path of a call is /SERVICE/METHOD.
func grpcPath(match gwv1.GRPCMethodMatch) (gwv1.PathMatchType, string) {
	service := ptr.Deref(match.Service, "")
	method := ptr.Deref(match.Method, "")
	switch {
	case ptr.Deref(match.Type, "") == gwv1.GRPCMethodMatchRegularExpression:
		return gwv1.PathMatchRegularExpression, "/" + pathElementPattern(service) + "/" + pathElementPattern(method)
	case method == "":
		return gwv1.PathMatchPathPrefix, "/" + service
	case service == "":
		return gwv1.PathMatchRegularExpression, "/.+/" + regexp.QuoteMeta(method)
	}
	return gwv1.PathMatchExact, "/" + service + "/" + method
}

// pathElementPattern makes the expression for a service or method usable within a longer one. An empty
// expression matches all names.
func pathElementPattern(expression string) string {
	expression = strings.TrimSuffix(strings.TrimPrefix(expression, "^"), "$")
	if expression == "" {
		expression = "[^/]+"
	}
	return "(?:" + expression + ")"
}

// GRPCProtocol returns HTTP/2, with TLS if the Service port's own protocol has it.
func GRPCProtocol(ofPort v1alpha1.BackendProtocol) v1alpha1.BackendProtocol {
	if ofPort == v1alpha1.BackendHTTPS {
		return v1alpha1.BackendHTTP2TLS
	}
	return v1alpha1.BackendHTTP2
}

// AdaptToGRPC completes the Route of a GRPCRoute. It modifies the rules of spec.
func AdaptToGRPC(spec *v1alpha1.RouteSpec) {
	makeInvalidSharesUnavailable(spec)
	acceptGRPCWeb(spec)
}

// acceptGRPCWeb lets browsers call the backends too. Other implementations do that by default, so no route asks for it.
func acceptGRPCWeb(spec *v1alpha1.RouteSpec) {
	for _, host := range spec.VirtualHosts {
		for i := range host.Rules {
			host.Rules[i].GRPCWeb = len(routespec.Destinations(&host.Rules[i])) > 0
		}
	}
}

// makeInvalidSharesUnavailable sends the invalid shares of a split to a backend without targets. Their
// calls then get UNAVAILABLE (status 503), as GRPCRouteRule.BackendRefs requires, instead of status 500.
func makeInvalidSharesUnavailable(spec *v1alpha1.RouteSpec) {
	unavailable := routespec.WithoutTargets(80)
	unavailable.Name = routespec.UnavailableBackend
	needed := false

	for _, host := range spec.VirtualHosts {
		for _, rule := range host.Rules {
			for i, share := range rule.Split {
				if share.Backend == "" && len(rule.Split) > 1 {
					rule.Split[i].Backend = unavailable.Name
					needed = true
				}
			}
		}
	}
	if needed {
		spec.Backends = append(spec.Backends, unavailable)
	}
}
