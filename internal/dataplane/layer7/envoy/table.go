package envoy

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/types/known/anypb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

// virtualHostsField is the number of RouteConfiguration.virtual_hosts.
const virtualHostsField = 2

func table(name string, header, virtualHosts []byte) *resource {
	return newResource(routeType, name, append(append(encode(&routev3.RouteConfiguration{Name: name}), header...), virtualHosts...))
}

// tableHeader returns the settings that all tables of a listener share. The source ranges are here,
// because changing them in a filter chain would drain its connections.
func tableHeader(sources []netip.Prefix) []byte {
	set := func(name, format string) *corev3.HeaderValueOption {
		return &corev3.HeaderValueOption{
			Header: &corev3.HeaderValue{Key: name, Value: format}, AppendAction: corev3.HeaderValueOption_OVERWRITE_IF_EXISTS_OR_ADD,
		}
	}
	header := &routev3.RouteConfiguration{
		IgnorePortInHostMatching: true,
		RequestHeadersToRemove:   []string{"forwarded"},
		RequestHeadersToAdd: []*corev3.HeaderValueOption{
			set("x-forwarded-for", "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"), set("x-forwarded-host", "%REQ(:AUTHORITY)%"),
		},
	}
	if len(sources) > 0 {
		header.TypedPerFilterConfig = map[string]*anypb.Any{listenerSourcesFilter: sourcesConfig(sources)}
	}
	return encode(header)
}

// virtualHost returns a RouteConfiguration message with one virtual host. Each element of routes is a
// VirtualHost message.
func virtualHost(domains []string, routes ...[]byte) []byte {
	header := encode(&routev3.VirtualHost{Name: "host", Domains: domains})
	return appendField(nil, virtualHostsField, append([][]byte{header}, routes...)...)
}

// oneLabel returns the conditions that a request for h must meet besides matching its domain. Envoy's
// wildcards match any number of labels, so the labels are counted.
func oneLabel(h *layer7.Host) []*routev3.HeaderMatcher {
	if !isWildcard(h) || h.Listener != nil {
		return nil
	}
	return []*routev3.HeaderMatcher{headerMatcher(":authority", regexMatcher(fmt.Sprintf(`[\w-]+(?:\.[\w:-]+){%d}`, strings.Count(h.Name, "."))))}
}

// respond returns a VirtualHost message with a route that answers requests with a status.
func respond(status uint32, conditions ...*routev3.HeaderMatcher) []byte {
	return encode(&routev3.VirtualHost{Routes: []*routev3.Route{{
		Match:  &routev3.RouteMatch{PathSpecifier: &routev3.RouteMatch_Prefix{Prefix: "/"}, Headers: conditions},
		Action: &routev3.Route_DirectResponse{DirectResponse: &routev3.DirectResponseAction{Status: status}},
	}}})
}

// routes returns a VirtualHost message with the valid rules of h, which answers every request for h.
func (l *listener) routes(h *layer7.Host) []byte {
	if h == nil {
		return respond(http.StatusNotFound)
	}
	rejected := map[string]bool{}
	for _, part := range l.hosts[h].parts {
		rejected[part.route.Name] = rejected[part.route.Name] || part.rejection != ""
	}
	var routes []byte
	for _, part := range l.hosts[h].parts {
		if !rejected[part.route.Name] {
			routes = append(routes, part.encoded...)
		}
	}
	return append(routes, respond(http.StatusNotFound, oneLabel(h)...)...)
}

// plainVirtualHosts returns the virtual hosts of a listener without TLS.
func (l *listener) plainVirtualHosts() []byte {
	var fallback *layer7.Host
	if hosts := l.source.Hosts; len(hosts) > 0 && hosts[0].Name == "" {
		fallback = hosts[0]
	}
	others := l.routes(fallback)
	all := virtualHost([]string{"*"}, others)
	for _, h := range l.source.Hosts {
		switch cached := l.hosts[h]; {
		case h == fallback:
		case isWildcard(h) && h.Listener == nil:
			all = append(all, virtualHost([]string{h.Name}, l.routes(h), others)...)
		default:
			if cached.virtualHost == nil {
				cached.virtualHost = virtualHost([]string{h.Name}, l.routes(h))
			}
			all = append(all, cached.virtualHost...)
		}
	}
	return all
}

// tlsVirtualHosts returns the virtual hosts for connections to h. They answer requests for all other
// hosts with status 421.
func (l *listener) tlsVirtualHosts(h *layer7.Host) []byte {
	if h.Listener != nil {
		return l.listenerVirtualHosts(h)
	}
	cached := l.hosts[h]
	if cached.virtualHost != nil {
		return cached.virtualHost
	}
	misdirected, own := respond(http.StatusMisdirectedRequest), l.routes(h)
	var all []byte
	if h.Name == "" {
		all = virtualHost([]string{"*"}, own)
	} else {
		all = append(virtualHost([]string{h.Name}, own, misdirected), virtualHost([]string{"*"}, misdirected)...)
		if !isWildcard(h) {
			cached.virtualHost = all
			return all
		}
	}
	var shadowing []string
	for _, other := range l.source.Hosts {
		switch {
		case other == h || !strings.HasSuffix(other.Name, strings.TrimPrefix(h.Name, "*")):
		case !isWildcard(other):
			shadowing = append(shadowing, other.Name)
		case h.Name == "":
			all = append(all, virtualHost([]string{other.Name}, respond(http.StatusMisdirectedRequest, oneLabel(other)...), own)...)
		}
	}
	if len(shadowing) > 0 {
		all = append(all, virtualHost(shadowing, misdirected)...)
	}
	return all
}

// listenerVirtualHosts returns the virtual hosts for connections to the RouteListener named like h. A
// request for another listener gets status 421, and one for no listener gets 404.
func (l *listener) listenerVirtualHosts(h *layer7.Host) (all []byte) {
	var foreign []string
	for _, other := range l.source.Hosts {
		switch domain := cmp.Or(other.Name, "*"); {
		case other.Listener.Hostname == h.Name:
			all = append(all, virtualHost([]string{domain}, l.routes(other))...)
		case !other.Nested():
			foreign = append(foreign, domain)
		}
	}
	if len(foreign) > 0 {
		all = append(all, virtualHost(foreign, respond(http.StatusMisdirectedRequest))...)
	}
	return all
}

// closedTable returns a table that tells clients to use a new connection.
func closedTable(name string) *resource {
	return table(name, nil, virtualHost([]string{"*"}, respond(http.StatusMisdirectedRequest)))
}

func validationResource(parts []*routePart) *resource {
	var all []byte
	for i, part := range parts {
		all = appendField(all, virtualHostsField, encode(&routev3.VirtualHost{Name: "part", Domains: []string{strconv.Itoa(i)}}), part.encoded)
	}
	return table(validationTable, nil, all)
}
