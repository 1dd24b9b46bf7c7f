package envoy

import (
	"bytes"
	"fmt"
	"net/http"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/types/known/structpb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Without TLS, most hosts only redirect to HTTPS. They share one virtual host, because Envoy rebuilds all of
// them for every change. Its routes have no name, so its metadata maps each host to a routeName.

const (
	// hostWithoutPort is a CEL expression.
	hostWithoutPort = `request.host.contains(':') ? re.extract(request.host, '^[^:]*', r'\0') : request.host`
	// redirectedRouteFormat is empty for other virtual hosts, and for a Host header with capital letters.
	redirectedRouteFormat = "%CEL(xds.virtual_host_metadata.filter_metadata." + metadataNamespace + "[" + hostWithoutPort + "])%"
)

// canShareRedirects is false if every request is logged, because log entries need the name of their route.
func (l *listener) canShareRedirects() bool {
	return !l.source.TLS && !l.reporting.stdout && l.reporting.collector == nil
}

// onlyRedirects reports whether a host on a port without TLS does nothing but redirect to HTTPS. Such hosts
// share the single virtual host of sharedRedirect, which makes updates of the route table faster. It compares
// the complete routes, so a host with any other setting, such as a restriction or a live log, keeps its own.
func (l *listener) onlyRedirects(h *lb.Host, routes []byte) bool {
	if !l.canShareRedirects() || len(h.Rules) != 1 || !h.Rules[0].RedirectToHTTPS {
		return false
	}
	return bytes.Equal(routes, encodeRule(h, &lb.Rule{
		Tenant:          h.Tenant,
		Route:           h.PrimaryRoute,
		Match:           lb.Match{PathType: lb.PathPrefix, Path: "/"},
		RedirectToHTTPS: true,
	}))
}

// sharedRedirect returns one virtual host for all the hosts that only redirect to HTTPS, or nil if there are
// none. Envoy rebuilds every virtual host of a table for each change, so sharing one makes updates faster. Its
// metadata maps each hostname to its Route, for the traffic counters.
func sharedRedirect(hosts []*lb.Host) []byte {
	if len(hosts) == 0 {
		return nil
	}

	var domains []string
	routeNames := make(map[string]*structpb.Value, len(hosts))
	for _, h := range hosts {
		domains = append(domains, h.Name)
		routeNames[h.Name] = structpb.NewStringValue(primaryRouteName(h))
	}

	// A redirect action would keep the request's port. The responses of checksFilter get this header too.
	location := fmt.Sprintf("https://%%CEL(%s)%%%%REQ(:PATH):%d%%", hostWithoutPort, lb.MaxPathBytes)
	route := responseRoute("", http.StatusPermanentRedirect)
	route.ResponseHeadersToAdd = []*corev3.HeaderValueOption{setHeader("location", location)}

	return virtualHost(domains, encode(&routev3.VirtualHost{
		Routes:   []*routev3.Route{route},
		Metadata: &corev3.Metadata{FilterMetadata: map[string]*structpb.Struct{metadataNamespace: {Fields: routeNames}}},
	}))
}

// redirectCounters returns the loggers that count the requests of sharedRedirect for their Routes.
func redirectCounters() []*accesslogv3.AccessLog {
	loggers := []*accesslogv3.AccessLog{trafficCounter(redirectedRouteFormat), latencyCounter(redirectedRouteFormat)}
	for _, logger := range loggers {
		logger.Filter = statusFilter(accesslogv3.ComparisonFilter_EQ, http.StatusPermanentRedirect)
	}
	return loggers
}
