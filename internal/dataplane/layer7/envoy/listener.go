package envoy

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	xdscorev3 "github.com/cncf/xds/go/xds/core/v3"
	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	streamv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/stream/v3"
	corsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/cors/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	httprbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	routerv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	inspectorv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/listener/tls_inspector/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	networkrbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/rbac/v3"
	tcpproxyv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/tcp_proxy/v3"
	inputsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/matching/common_inputs/network/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/lb"
)

// These HTTP filters run only for the routes that configure them.
const (
	listenerSourcesFilter = "listener-sources"
	ruleSourcesFilter     = "rule-sources"
	corsFilter            = "cors"
	bodyLimitFilter       = "body-limit"
)

// closeChain is a filter chain without filters, which closes connections.
const closeChain = "close"

// listener holds the resources of a Listener. Without TLS, it has one route table. With TLS, each host
// has a filter chain and a table.
type listener struct {
	source    *layer7.Listener
	unusable  map[layer7.CertificateID]string
	hosts     map[*layer7.Host]*host
	accessLog bool

	// assemble sets these.
	resource *resource
	tables   []*resource
	problems []lb.Problem
}

// host caches the encoded pieces of a Host.
type host struct {
	parts []*routePart
	// chain is a Listener message with only the host's filter chain.
	chain []byte
	// virtualHost is a RouteConfiguration message with only this host. It is cached only for an exact
	// name, because the others depend on further hosts.
	virtualHost []byte
}

func listenerName(l *layer7.Listener) string { return l.Bind.String() }

// newListener takes the unchanged hosts from old, which may be nil. The caller must validate the
// returned parts, and then call assemble.
func newListener(source *layer7.Listener, unusable map[layer7.CertificateID]string, accessLog bool, old *listener) (l *listener, added []*routePart) {
	l = &listener{source: source, unusable: unusable, accessLog: accessLog, hosts: make(map[*layer7.Host]*host, len(source.Hosts))}
	var reusable map[*layer7.Host]*host
	if old != nil && old.source.TLS == source.TLS && slices.Equal(old.source.Sources, source.Sources) {
		reusable = old.hosts
	}
	for _, h := range source.Hosts {
		if l.hosts[h] = reusable[h]; l.hosts[h] == nil {
			l.hosts[h] = &host{parts: routeParts(h), chain: l.chain(h)}
			added = append(added, l.hosts[h].parts...)
		}
	}
	return l, added
}

func (l *listener) assemble() {
	name := listenerName(l.source)
	message := &listenerv3.Listener{Name: name, Address: socketAddress(l.source.Bind)}
	var chains []byte
	if l.source.TLS {
		var served []*layer7.Host
		header := tableHeader(l.source.Sources)
		for _, h := range l.source.Hosts {
			if l.hosts[h].chain == nil || l.unusable[h.Certificate] != "" {
				continue
			}
			served, chains = append(served, h), append(chains, l.hosts[h].chain...)
			if len(h.Passthrough) == 0 {
				l.tables = append(l.tables, table(l.tableName(h), header, l.tlsVirtualHosts(h)))
			}
		}
		message.ListenerFilters = []*listenerv3.ListenerFilter{{
			Name: "server-name", ConfigType: &listenerv3.ListenerFilter_TypedConfig{TypedConfig: pack(&inspectorv3.TlsInspector{})},
		}}
		message.FilterChains = []*listenerv3.FilterChain{{Name: closeChain}}
		message.FilterChainMatcher = chainMatcher(l.source.Hosts, served)
	} else {
		message.FilterChains = []*listenerv3.FilterChain{{Filters: []*listenerv3.Filter{l.connectionManager(name)}}}
		l.tables = []*resource{table(name, tableHeader(l.source.Sources), l.plainVirtualHosts())}
	}
	l.resource = newResource(listenerType, name, append(encode(message), chains...))

	for _, h := range l.source.Hosts {
		parts := l.hosts[h].parts
		if h.Listener != nil {
			parts = append(slices.Clip(parts), &routePart{route: lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(h.Tenant), Name: h.Listener.Route}})
		}
		for _, part := range parts {
			if problem := l.unusable[h.Certificate]; problem != "" {
				l.reject(part, fmt.Sprintf("the certificate for host %q cannot be used, because %.300s; replace it", h.Name, problem))
			} else if part.rejection != "" {
				l.reject(part, fmt.Sprintf("Envoy rejected a rule for host %q: %.300s", h.Name, part.rejection))
			}
		}
	}
}

func (l *listener) reject(part *routePart, message string) {
	if part.route.Name != "" {
		l.problems = append(l.problems, lb.Problem{Object: part.route, Reason: "Invalid", Message: message})
	}
}

func (l *listener) tableName(h *layer7.Host) string { return listenerName(l.source) + "/" + h.Name }

func chainName(h *layer7.Host) string { return "host/" + h.Name }

// chain returns nil if the host has no filter chain. A chain contains little besides stable names,
// because Envoy drains its connections when it changes.
func (l *listener) chain(h *layer7.Host) []byte {
	chain := &listenerv3.FilterChain{Name: chainName(h)}
	switch {
	case !l.source.TLS:
		return nil
	case len(h.Passthrough) > 0:
		chain.Filters = passthroughFilters(h.Passthrough, l.source.Sources)
	case h.Certificate != layer7.CertificateID{}:
		chain.Filters = []*listenerv3.Filter{l.connectionManager(l.tableName(h))}
	default:
		return nil
	}
	if h.Certificate != (layer7.CertificateID{}) {
		chain.TransportSocketConnectTimeout, chain.TransportSocket = durationpb.New(30*time.Second), tlsSocket(downstreamTLS(h))
	}
	return encode(&listenerv3.Listener{FilterChains: []*listenerv3.FilterChain{chain}})
}

func downstreamTLS(h *layer7.Host) *tlsv3.DownstreamTlsContext {
	c := &tlsv3.DownstreamTlsContext{CommonTlsContext: &tlsv3.CommonTlsContext{
		TlsCertificateSdsSecretConfigs: []*tlsv3.SdsSecretConfig{{Name: secretName(h.Certificate), SdsConfig: fromStream()}},
	}}
	if len(h.Passthrough) == 0 {
		c.CommonTlsContext.AlpnProtocols = []string{"h2", "http/1.1"}
	}
	if l := h.Listener; l != nil && l.ClientCABundle != "" {
		validation := &tlsv3.CertificateValidationContext{TrustedCa: inline([]byte(l.ClientCABundle))}
		if l.AllowUnverifiedClients {
			validation.TrustChainVerification = tlsv3.CertificateValidationContext_ACCEPT_UNTRUSTED
		}
		c.RequireClientCertificate = wrapperspb.Bool(!l.AllowUnverifiedClients)
		c.CommonTlsContext.ValidationContextType = &tlsv3.CommonTlsContext_ValidationContext{ValidationContext: validation}
	}
	return c
}

// chainMatcher selects a chain by server name. The server_names of a chain cannot do this, because
// their wildcards match any number of labels. served holds the hosts with a chain.
func chainMatcher(hosts, served []*layer7.Host) *xdsmatcherv3.Matcher {
	use := func(chain string) *xdsmatcherv3.Matcher_OnMatch {
		return &xdsmatcherv3.Matcher_OnMatch{OnMatch: &xdsmatcherv3.Matcher_OnMatch_Action{
			Action: &xdscorev3.TypedExtensionConfig{Name: "chain", TypedConfig: pack(wrapperspb.String(chain))},
		}}
	}
	serverName := &xdscorev3.TypedExtensionConfig{Name: "server-name", TypedConfig: pack(&inputsv3.ServerNameInput{})}
	exact := map[string]*xdsmatcherv3.Matcher_OnMatch{}
	var wildcards []*xdsmatcherv3.Matcher_MatcherList_FieldMatcher
	fallback := use(closeChain)
	// A host without a chain needs an entry only to keep its clients from a wildcard or default host.
	// Otherwise it is left out, so that adding it does not update the listener.
	inexact := slices.ContainsFunc(served, func(h *layer7.Host) bool { return h.Name == "" || isWildcard(h) })
	chains := make(map[*layer7.Host]string, len(served))
	for _, h := range served {
		chains[h] = chainName(h)
	}
	// The first wildcard that matches wins.
	for _, h := range slices.SortedStableFunc(slices.Values(hosts), func(a, b *layer7.Host) int { return len(b.Name) - len(a.Name) }) {
		switch chain := cmp.Or(chains[h], closeChain); {
		case chain == closeChain && (!inexact || h.Nested()):
		case h.Name == "":
			fallback = use(chain)
		case isWildcard(h):
			labels := `[^.]+`
			if h.Listener != nil {
				labels = `.+`
			}
			wildcards = append(wildcards, &xdsmatcherv3.Matcher_MatcherList_FieldMatcher{
				Predicate: matchesRegex(serverName, labels+regexp.QuoteMeta(h.Name[1:])), OnMatch: use(chain),
			})
		default:
			exact[h.Name] = use(chain)
		}
	}
	matcher := &xdsmatcherv3.Matcher{OnNoMatch: fallback}
	if len(wildcards) > 0 {
		matcher.MatcherType = &xdsmatcherv3.Matcher_MatcherList_{MatcherList: &xdsmatcherv3.Matcher_MatcherList{Matchers: wildcards}}
		fallback = &xdsmatcherv3.Matcher_OnMatch{OnMatch: &xdsmatcherv3.Matcher_OnMatch_Matcher{Matcher: matcher}}
	}
	if len(exact) == 0 {
		return matcher
	}
	return &xdsmatcherv3.Matcher{OnNoMatch: fallback, MatcherType: &xdsmatcherv3.Matcher_MatcherTree_{MatcherTree: &xdsmatcherv3.Matcher_MatcherTree{
		Input:    serverName,
		TreeType: &xdsmatcherv3.Matcher_MatcherTree_ExactMatchMap{ExactMatchMap: &xdsmatcherv3.Matcher_MatcherTree_MatchMap{Map: exact}},
	}}}
}

func isWildcard(h *layer7.Host) bool { return strings.HasPrefix(h.Name, "*.") }

func matchesRegex(input *xdscorev3.TypedExtensionConfig, regex string) *xdsmatcherv3.Matcher_MatcherList_Predicate {
	value := &xdsmatcherv3.StringMatcher{MatchPattern: &xdsmatcherv3.StringMatcher_SafeRegex{SafeRegex: &xdsmatcherv3.RegexMatcher{
		EngineType: &xdsmatcherv3.RegexMatcher_GoogleRe2{GoogleRe2: &xdsmatcherv3.RegexMatcher_GoogleRE2{}}, Regex: regex,
	}}}
	return &xdsmatcherv3.Matcher_MatcherList_Predicate{MatchType: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_{
		SinglePredicate: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate{
			Input: input, Matcher: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_ValueMatch{ValueMatch: value},
		},
	}}
}

func networkFilter(name string, config proto.Message) *listenerv3.Filter {
	return &listenerv3.Filter{Name: name, ConfigType: &listenerv3.Filter_TypedConfig{TypedConfig: pack(config)}}
}

func passthroughFilters(shares []lb.Share, sources []netip.Prefix) (filters []*listenerv3.Filter) {
	if len(sources) > 0 {
		filters = append(filters, networkFilter("sources", &networkrbacv3.RBAC{StatPrefix: "sources", Rules: allowOnly(sources)}))
	}
	// A Share without a Backend names a cluster that does not exist, which closes the connection.
	weighted := &tcpproxyv3.TcpProxy_WeightedCluster{}
	for _, s := range shares {
		weighted.Clusters = append(weighted.Clusters, &tcpproxyv3.TcpProxy_WeightedCluster_ClusterWeight{
			Name: backendUse{id: s.Backend, passthrough: true}.clusterName(), Weight: uint32(s.Weight),
		})
	}
	return append(filters, networkFilter("tcp", &tcpproxyv3.TcpProxy{
		StatPrefix:         "passthrough",
		ClusterSpecifier:   &tcpproxyv3.TcpProxy_WeightedClusters{WeightedClusters: weighted},
		MaxConnectAttempts: wrapperspb.UInt32(maxAttempts),
		IdleTimeout:        durationpb.New(lb.DefaultRequestIdleTimeout),
	}))
}

func httpFilter(name string, config proto.Message) *hcmv3.HttpFilter {
	return &hcmv3.HttpFilter{Name: name, ConfigType: &hcmv3.HttpFilter_TypedConfig{TypedConfig: pack(config)}}
}

func (l *listener) connectionManager(table string) *listenerv3.Filter {
	optional := func(name string, config proto.Message) *hcmv3.HttpFilter {
		f := httpFilter(name, config)
		f.Disabled = true
		return f
	}
	listenerSources, ruleSources := optional(listenerSourcesFilter, &httprbacv3.RBAC{}), optional(ruleSourcesFilter, &httprbacv3.RBAC{})
	router := httpFilter("router", &routerv3.Router{SuppressEnvoyHeaders: true})
	var logs []*accesslogv3.AccessLog
	if l.accessLog {
		logs = append(logs, accessLog())
	}
	return networkFilter("http", &hcmv3.HttpConnectionManager{
		StatPrefix:     "http",
		RouteSpecifier: &hcmv3.HttpConnectionManager_Rds{Rds: &hcmv3.Rds{RouteConfigName: table, ConfigSource: fromStream()}},
		HttpFilters: []*hcmv3.HttpFilter{
			listenerSources, ruleSources, optional(corsFilter, &corsv3.Cors{}), optional(bodyLimitFilter, &filterchainv3.FilterChainConfig{}), router,
		},
		// The messages of a WebSocket must not count as a request body.
		UpgradeConfigs: []*hcmv3.HttpConnectionManager_UpgradeConfig{{
			UpgradeType: "websocket", Filters: []*hcmv3.HttpFilter{listenerSources, ruleSources, router},
		}},
		UseRemoteAddress:           wrapperspb.Bool(true),
		SkipXffAppend:              true,
		NormalizePath:              wrapperspb.Bool(true),
		MergeSlashes:               true,
		ServerHeaderTransformation: hcmv3.HttpConnectionManager_PASS_THROUGH,
		RequestHeadersTimeout:      durationpb.New(30 * time.Second),
		StreamIdleTimeout:          durationpb.New(lb.DefaultRequestIdleTimeout),
		CommonHttpProtocolOptions:  &corev3.HttpProtocolOptions{IdleTimeout: durationpb.New(5 * time.Minute)},
		HttpProtocolOptions:        &corev3.Http1ProtocolOptions{AcceptHttp_10: true},
		Http2ProtocolOptions:       http2Options(),
		AccessLog:                  logs,
	})
}

// accessLog omits the query, which often contains credentials.
func accessLog() *accesslogv3.AccessLog {
	fields := map[string]*structpb.Value{}
	for name, format := range map[string]string{
		"time": "%START_TIME%", "client": "%DOWNSTREAM_REMOTE_ADDRESS%", "method": "%REQ(:METHOD)%", "host": "%REQ(:AUTHORITY)%",
		"path": "%PATH(NQ:ORIG_OR_PATH)%", "status": "%RESPONSE_CODE%", "flags": "%RESPONSE_FLAGS%", "duration_ms": "%DURATION%",
		"route": "%ROUTE_NAME%", "endpoint": "%UPSTREAM_HOST%",
	} {
		fields[name] = structpb.NewStringValue(format)
	}
	format := &corev3.SubstitutionFormatString{Format: &corev3.SubstitutionFormatString_JsonFormat{JsonFormat: &structpb.Struct{Fields: fields}}}
	return &accesslogv3.AccessLog{Name: "stdout", ConfigType: &accesslogv3.AccessLog_TypedConfig{
		TypedConfig: pack(&streamv3.StdoutAccessLog{AccessLogFormat: &streamv3.StdoutAccessLog_LogFormat{LogFormat: format}}),
	}}
}
