package envoy

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/types/known/anypb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Envoy selects a virtual host by its exact domain, then by the longest wildcard, and then "*". Its
// wildcards match any number of labels. The virtual host for a wildcard with lb.OneLabel therefore
// counts the labels in each route, and ends with the routes of the host that serves the longer names.

// virtualHostsField is the number of RouteConfiguration.virtual_hosts.
const virtualHostsField = 2

// table returns a route table. header and virtualHosts are RouteConfiguration messages.
func table(name string, header, virtualHosts []byte) *resource {
	return newResource(routeType, name, slices.Concat(encode(&routev3.RouteConfiguration{Name: name}), header, virtualHosts))
}

// tableHeader returns the settings that all tables of a listener share. The source ranges are here,
// because changing them in a filter chain would drain its connections.
func tableHeader(l *layer7.Listener) []byte {
	header := &routev3.RouteConfiguration{
		IgnorePortInHostMatching: true,
		RequestHeadersToAdd:      append(setProxyHeaders(l), restoreUpgrade(), dropConnectionOptions(), retryAfterReset()),
		RequestHeadersToRemove:   []string{pathCopyHeader},
		TypedPerFilterConfig: map[string]*anypb.Any{
			dotSegmentsFault:  pack(dotSegmentsSettings()),
			checksFilter.name: pack(checksSettings(l)),
		},
		// A route's own changes apply afterward.
		MostSpecificHeaderMutationsWins: true,
	}
	if len(l.Sources) > 0 {
		header.TypedPerFilterConfig[listenerSourcesFilter.name] = pack(sourcesConfig(l.Sources))
	}
	applyTrustedProxies(header, l)
	return encode(header)
}

// virtualHost returns a RouteConfiguration message with one virtual host. Each element of routes is a
// VirtualHost message.
func virtualHost(domains []string, routes ...[]byte) []byte {
	// The table reads the copies, so it cannot remove them itself.
	internal := []string{upgradeCopyHeader, retryCopyHeader, "x-envoy-external-address"}
	header := encode(&routev3.VirtualHost{Name: "host", Domains: domains, RequestHeadersToRemove: internal})
	return appendField(nil, virtualHostsField, append([][]byte{header}, routes...)...)
}

// domain returns the name of a host in Envoy's notation.
func domain(h *lb.Host) string { return cmp.Or(h.Name, "*") }

func isOneLabelWildcard(h *lb.Host) bool { return lb.IsWildcard(h.Name) && h.Depth == lb.OneLabel }

// hostConditions returns the conditions that a request for h must meet besides matching its domain.
func hostConditions(h *lb.Host) []*routev3.HeaderMatcher {
	if !isOneLabelWildcard(h) {
		return nil
	}
	return []*routev3.HeaderMatcher{hasLabelsOf(h)}
}

// hasLabelsOf matches the hostnames with as many labels as the name of h.
func hasLabelsOf(h *lb.Host) *routev3.HeaderMatcher {
	sameNumberOfLabels := fmt.Sprintf(`[\w-]+(?:\.[\w:-]+){%d}`, strings.Count(h.Name, "."))
	return headerMatcher(":authority", regexMatcher(sameNumberOfLabels))
}

// respond returns a VirtualHost message with a route that answers requests with a status.
func respond(status uint32, conditions ...*routev3.HeaderMatcher) []byte {
	return respondAs("", status, conditions...)
}

// respondAs is like respond, but the requests count for the Route with the given routeName.
func respondAs(name string, status uint32, conditions ...*routev3.HeaderMatcher) []byte {
	return encode(&routev3.VirtualHost{Routes: []*routev3.Route{responseRoute(name, status, conditions...)}})
}

func responseRoute(name string, status uint32, conditions ...*routev3.HeaderMatcher) *routev3.Route {
	return &routev3.Route{
		Name:   name,
		Match:  &routev3.RouteMatch{PathSpecifier: &routev3.RouteMatch_Prefix{Prefix: "/"}, Headers: conditions},
		Action: directResponse(status),
	}
}

// routes returns an encoded VirtualHost message with all Envoy routes for h: the refusals of malformed requests, the
// host's rules and guards, and a final status 404 unless a rule matches everything.
func (l *listener) routes(h *lb.Host) (routes []byte) {
	if slices.ContainsFunc(l.hosts[h].parts, func(p *routePart) bool { return p.needsShortPath }) {
		routes = respondAs(primaryRouteName(h), http.StatusRequestURITooLong, append(hostConditions(h), hasLongPath())...)
	}
	routes = slices.Concat(refuseLongHosts(h), routes, refuseInvalidHosts(h), refuseMethodSpellings(h), strictTransportSecurity(h))
	routes = append(routes, mergeSlashes(h, l.hosts[h].parts)...)
	for _, part := range l.hosts[h].parts {
		routes = append(routes, part.served(h)...)
	}
	if !l.hosts[h].answersAll() {
		routes = append(routes, respondAs(primaryRouteName(h), http.StatusNotFound, hostConditions(h)...)...)
	}
	return l.hosts[h].markLogged(slices.Concat(errorPageRoutes(l.source, l.hosts[h].parts), routes))
}

// answersAll reports whether no request passes all parts. Each route slows down the updates of its table.
func (h *host) answersAll() bool {
	return slices.ContainsFunc(h.parts, func(p *routePart) bool { return p.matchesAll && p.rejection == "" })
}

// outerHost returns the host that serves the names with too many labels for a wildcard, or nil.
func (l *listener) outerHost(wildcard *lb.Host) *lb.Host {
	return lb.FindHost(l.source.Hosts, "*."+wildcard.Name)
}

// ownVirtualHost returns the virtual host for a host that is not a one-label wildcard.
func (l *listener) ownVirtualHost(h *lb.Host) []byte {
	cached := l.hosts[h]
	if cached.virtualHost == nil {
		routes := l.routes(h)
		cached.virtualHost = virtualHost([]string{domain(h)}, routes)
		cached.onlyRedirects = l.onlyRedirects(h, routes)
	}
	return cached.virtualHost
}

// plainVirtualHosts returns the virtual hosts in the route table of a listener without TLS. Envoy's wildcards
// match any number of labels, so a wildcard for one label also gets the routes of the host that serves the
// longer names. The hosts that only redirect to HTTPS share one virtual host.
func (l *listener) plainVirtualHosts() (all []byte) {
	notFound := unknownHost(l.source)
	if lb.FindHost(l.source.Hosts, "") == nil {
		all = virtualHost([]string{"*"}, notFound)
	}

	var redirected []*lb.Host
	for _, h := range l.source.Hosts {
		if !isOneLabelWildcard(h) {
			own := l.ownVirtualHost(h)
			if l.hosts[h].onlyRedirects {
				redirected = append(redirected, h)
			} else {
				all = append(all, own...)
			}
			continue
		}
		longerNames := notFound
		if outer := l.outerHost(h); outer != nil {
			longerNames = l.routes(outer)
		}
		all = append(all, virtualHost([]string{h.Name}, l.routes(h), longerNames, l.wildcardBlocks(h))...)
	}
	return append(all, sharedRedirect(redirected)...)
}

// tlsTable returns the route table for the TLS connections whose server name selected h. A separate table keeps
// such a connection from reaching hosts with other TLS settings. It is cached if no other host affects it.
func (l *listener) tlsTable(h *lb.Host, header []byte) *resource {
	if cached := l.hosts[h].table; cached != nil {
		return cached
	}
	result := table(l.tableName(h), header, l.tlsVirtualHosts(h))
	if isAloneInTable(h) {
		l.hosts[h].table = result
	}
	return result
}

// isAloneInTable reports whether the table for connections to h names no other host.
func isAloneInTable(h *lb.Host) bool {
	return h.Listener == nil && h.Name != "" && !lb.IsWildcard(h.Name)
}

// tlsVirtualHosts returns the virtual hosts for the connections whose server name selected the host
// connected. Requests for hosts that need other connections get status 421 (RFC 9110, section 15.5.20).
func (l *listener) tlsVirtualHosts(connected *lb.Host) []byte {
	serves := func(h *lb.Host) bool { return sharesConnections(connected, h) }
	// All other names get status 421 too, except on a RouteListener, where Gateway API requires 404.
	misdirectOthers := connected.Listener == nil && connected.Name != ""
	return l.virtualHostsFor(l.hostsInTable(connected), serves, misdirectOthers)
}

// virtualHostsFor returns the virtual hosts of a route table for TLS connections. It routes the hosts for which
// serves is true, and answers the rest with status 421, which tells a client to use another connection. With
// misdirectOthers, names that are not in hosts get status 421 too.
func (l *listener) virtualHostsFor(hosts []*lb.Host, serves func(*lb.Host) bool, misdirectOthers bool) (all []byte) {
	misdirected := respond(http.StatusMisdirectedRequest)
	answer := func(h *lb.Host) []byte {
		switch {
		case h == nil:
			return misdirected
		case serves(h):
			return l.routes(h)
		}
		return respond(http.StatusMisdirectedRequest, hostConditions(h)...)
	}

	var foreignDomains []string
	for _, h := range hosts {
		switch {
		case isOneLabelWildcard(h):
			outer := l.outerHost(h)
			routes := [][]byte{answer(h), answer(outer)}
			if outer != nil && serves(h) && serves(outer) {
				routes = append(routes, l.wildcardBlocks(h))
			}
			all = append(all, virtualHost([]string{h.Name}, routes...)...)
		case serves(h):
			all = append(all, l.ownVirtualHost(h)...)
		default:
			foreignDomains = append(foreignDomains, domain(h))
		}
	}
	if misdirectOthers {
		// No other connection could serve a request that names only an address, as those of health checks do.
		namesAddress := headerMatcher(":authority", regexMatcher(`[\d.:]+|\[.*`))
		all = append(all, virtualHost([]string{"*"}, respond(http.StatusNotFound, namesAddress), misdirected)...)
	}
	if len(foreignDomains) > 0 {
		all = append(all, virtualHost(foreignDomains, misdirected)...)
	}
	return all
}

// sharesConnections reports whether a TLS connection to one host can carry requests for the other.
// It does not apply to shared tables.
func sharesConnections(a, b *lb.Host) bool {
	if a.Listener == nil {
		return a == b
	}
	return a.Listener.Hostname == b.Listener.Hostname
}

// hostsInTable returns the hosts that need an entry in the route table for TLS connections to connected. Those
// are the hosts that such a connection may serve, and those that must get status 421, for example because
// connected is a wildcard that would otherwise take their requests.
func (l *listener) hostsInTable(connected *lb.Host) (hosts []*lb.Host) {
	if isAloneInTable(connected) {
		return []*lb.Host{connected}
	}
	for _, h := range l.source.Hosts {
		var needed bool
		if connected.Listener == nil {
			needed = lb.HostCovers(connected.Name, lb.AnyLabels, h.Name)
		} else {
			needed = sharesConnections(connected, h) || !h.Nested() // Its own listener's domain covers a nested host.
		}
		if needed {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// closedTable returns a table that tells clients to use a new connection.
func closedTable(name string) *resource {
	return table(name, nil, virtualHost([]string{"*"}, respond(http.StatusMisdirectedRequest)))
}

// validationResource returns the validationTable, with a virtual host for each part.
func validationResource(parts []*routePart) *resource {
	var all []byte
	for i, part := range parts {
		all = append(all, virtualHost([]string{strconv.Itoa(i)}, part.encoded)...)
	}
	return table(validationTable, nil, all)
}
