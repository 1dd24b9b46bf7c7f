package envoy

import (
	"cmp"
	"net/netip"
	"time"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	streamv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/stream/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	networkrbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/rbac/v3"
	tcpproxyv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/tcp_proxy/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// maxClientConnectionAge is when Envoy asks a client to reconnect. Requests in progress continue. A busy
// client would otherwise never resolve its host again, and keep using the previous address after a move.
const maxClientConnectionAge = 10 * time.Minute

// chainPrefix returns the start of a chain's name. The hosts of a shared table need only one chain for
// each certificate.
func (l *listener) chainPrefix(h *lb.Host) string {
	if h.SharesConnections {
		return listenerName(l.source) + "/_" + h.Certificate.Name + "/"
	}
	return listenerName(l.source) + "/" + h.Name + "/"
}

// chain returns the filter chain for TLS connections to h, which either routes their HTTP requests or passes them
// through to a backend. It returns nil without TLS, or if h has neither a certificate nor passthrough. A chain
// contains little besides stable names, because Envoy drains its connections when it changes.
func (l *listener) chain(h *lb.Host) *filterChain {
	decrypts := h.Certificate != lb.CertificateID{}
	chain := &listenerv3.FilterChain{
		Filters: []*listenerv3.Filter{quotaFilter(l.tenantOf(h))},
	}
	switch {
	case !l.source.TLS:
		return nil
	case len(h.Passthrough) > 0:
		route := routeName(h.Tenant, h.PassthroughRoute)
		chain.Filters = append(chain.Filters, passthroughFilters(route, h.Passthrough, l.source.Sources)...)
	case decrypts:
		var extensions []*corev3.TypedExtensionConfig
		if h.ClientAuth != nil {
			extensions = append(extensions, describeClient(h.ClientAuth))
		}
		chain.Filters = append(chain.Filters, l.connectionManager(l.tableName(h), l.statPrefix(h), extensions...))
	default:
		return nil
	}
	if decrypts {
		chain.TransportSocket = tlsSocket(downstreamTLS(h))
		chain.TransportSocketConnectTimeout = durationpb.New(layer7.HandshakeTimeout)
	}

	chain.Name = l.chainPrefix(h) + contentHash(encode(chain))
	return &filterChain{
		resource:     newResource(chainType, chain.Name, encode(chain)),
		tenant:       l.tenantOf(h),
		certificates: h.Certificates(),
		shared:       h.SharesConnections,
		policy:       h.TLS,
	}
}

func (l *listener) tenantOf(h *lb.Host) lb.TenantID { return cmp.Or(h.Tenant, l.source.ID.Tenant) }

// defaultStatPrefix is for the connections that the proxy attributes by their local address.
const defaultStatPrefix = "http"

func (l *listener) statPrefix(h *lb.Host) string {
	if l.source.IsGuest(h) {
		return guestStatPrefix + string(h.Tenant)
	}
	return defaultStatPrefix
}

// downstreamTLS returns the settings with which Envoy terminates TLS for h: its certificates, versions and ciphers,
// and the verification of client certificates.
func downstreamTLS(h *lb.Host) *tlsv3.DownstreamTlsContext {
	c := &tlsv3.DownstreamTlsContext{CommonTlsContext: usingCertificates(h.Certificates()...)}
	c.CommonTlsContext.TlsParams = tlsParameters(h.TLS)
	if len(h.Passthrough) == 0 {
		c.CommonTlsContext.AlpnProtocols = []string{"h2", "http/1.1"}
	}
	if h.ClientAuth != nil {
		requestClientCertificate(c, h.ClientAuth)
	}
	if l := h.Listener; l != nil && l.ClientCABundle != "" {
		validation := &tlsv3.CertificateValidationContext{TrustedCa: inline([]byte(l.ClientCABundle))}
		if l.AllowUnverifiedClients {
			validation.TrustChainVerification = tlsv3.CertificateValidationContext_ACCEPT_UNTRUSTED
		}
		c.RequireClientCertificate = wrapperspb.Bool(!l.AllowUnverifiedClients)
		c.CommonTlsContext.ValidationContextType = &tlsv3.CommonTlsContext_ValidationContext{ValidationContext: validation}
	}

	if common := c.CommonTlsContext; common.ValidationContextType != nil {
		common.TlsParams = cmp.Or(common.TlsParams, &tlsv3.TlsParameters{})
		common.TlsParams.SignatureAlgorithms = peerSignatureAlgorithms()
	}
	return c
}

func networkFilter(name string, config proto.Message) *listenerv3.Filter {
	return &listenerv3.Filter{Name: name, ConfigType: &listenerv3.Filter_TypedConfig{TypedConfig: pack(config)}}
}

// passthroughIdleTimeout exceeds one hour, which is both the keepalive interval of konnectivity's
// tunnels and the longest default duration of a Kubernetes watch.
const passthroughIdleTimeout = 2 * time.Hour

// passthroughFilters returns the network filters that forward a TLS connection as a TCP stream to one of the weighted
// backends in shares. If sources is not empty, only those clients may connect.
func passthroughFilters(route string, shares []lb.Share, sources []netip.Prefix) (filters []*listenerv3.Filter) {
	if len(sources) > 0 {
		filters = append(filters, networkFilter("sources", &networkrbacv3.RBAC{StatPrefix: "sources", Rules: allowOnly(sources)}))
	}
	// A Share without a Backend names a cluster that does not exist, which closes the connection.
	weighted := &tcpproxyv3.TcpProxy_WeightedCluster{}
	for _, share := range shares {
		weighted.Clusters = append(weighted.Clusters, &tcpproxyv3.TcpProxy_WeightedCluster_ClusterWeight{
			Name:   backendUse{id: share.Backend, kind: forPassthrough}.clusterName(),
			Weight: uint32(share.Weight),
		})
	}
	counters := ignoringPeriodicEntries(rejectionCounter(route), dialFailureCounter("URX"))
	return append(filters, networkFilter("tcp", &tcpproxyv3.TcpProxy{
		StatPrefix:         passthroughStats(route),
		AccessLog:          append(counters, passthroughReports(route)),
		AccessLogOptions:   &tcpproxyv3.TcpProxy_TcpAccessLogOptions{AccessLogFlushInterval: durationpb.New(layer7.LongRequestInterval)},
		ClusterSpecifier:   &tcpproxyv3.TcpProxy_WeightedClusters{WeightedClusters: weighted},
		MaxConnectAttempts: wrapperspb.UInt32(maxAttempts),
		IdleTimeout:        durationpb.New(passthroughIdleTimeout),
	}))
}

// unnamedHost stands in for the Host header that HTTP/1.0 health checks omit. No Route can list it.
const unnamedHost = "_"

// connectionManager returns the filter that routes HTTP requests with the named table. The extensions change
// the headers before routing.
func (l *listener) connectionManager(table, statPrefix string, extensions ...*corev3.TypedExtensionConfig) *listenerv3.Filter {
	hcm := &hcmv3.HttpConnectionManager{
		StatPrefix:     statPrefix,
		RouteSpecifier: &hcmv3.HttpConnectionManager_Rds{Rds: &hcmv3.Rds{RouteConfigName: table, ConfigSource: fromStream()}},
		HttpFilters:    httpFilterChain(l.source),
		UpgradeConfigs: allowedUpgrades(),

		// The route table sets X-Forwarded-For.
		UseRemoteAddress:           wrapperspb.Bool(true),
		SkipXffAppend:              true,
		NormalizePath:              wrapperspb.Bool(true),
		ServerHeaderTransformation: hcmv3.HttpConnectionManager_APPEND_IF_ABSENT,
		ServerName:                 "fairlead",

		MaxRequestHeadersKb:   wrapperspb.UInt32(lb.MaxHeaderBytes >> 10),
		RequestHeadersTimeout: durationpb.New(layer7.HandshakeTimeout),
		StreamIdleTimeout:     durationpb.New(lb.DefaultRequestIdleTimeout),
		HttpProtocolOptions:   &corev3.Http1ProtocolOptions{AcceptHttp_10: true},
		Http2ProtocolOptions:  http2Options(),

		CommonHttpProtocolOptions: &corev3.HttpProtocolOptions{
			IdleTimeout:           durationpb.New(5 * time.Minute),
			MaxConnectionDuration: durationpb.New(maxClientConnectionAge),
			MaxHeadersCount:       wrapperspb.UInt32(lb.MaxHeaderCount),
		},
		// Close an HTTP/1 connection only after a response that says so.
		Http1SafeMaxConnectionDuration: true,
	}
	hcm.EarlyHeaderMutationExtensions = append(removeForgedHeaders(l.source),
		markLongPaths(), disguiseUpgrades(), listRetryConditions())
	hcm.HttpProtocolOptions.AllowCustomMethods = true
	hcm.HttpProtocolOptions.DefaultHostForHttp_10 = unnamedHost
	hcm.HttpProtocolOptions.IgnoreHttp_11Upgrade = ignoredUpgrades()
	hcm.PreserveExternalRequestId = true
	hcm.StripTrailingHostDot = true
	hcm.LocalReplyConfig = &hcmv3.LocalReplyConfig{Mappers: []*hcmv3.ResponseMapper{reportBadGateway(), reportUpgradeWithBody()}}
	hcm.EarlyHeaderMutationExtensions = append(hcm.EarlyHeaderMutationExtensions, extensions...)
	l.reporting.apply(hcm)
	if l.reporting.counters && l.canShareRedirects() {
		hcm.AccessLog = append(hcm.AccessLog, redirectCounters()...)
	}
	hcm.AccessLog = append(ignoringPeriodicEntries(hcm.AccessLog...), liveLog())
	hcm.AccessLogOptions = &hcmv3.HttpConnectionManager_HcmAccessLogOptions{
		AccessLogFlushInterval: durationpb.New(layer7.LongRequestInterval),
	}
	detectClient(hcm, l.source.TrustedProxies)
	return networkFilter("http", hcm)
}

// reporting says where Envoy reports requests, besides the live logs.
type reporting struct {
	counters bool
	stdout   bool
	// collector can be nil.
	collector *collector
}

// apply adds the configured ways of reporting requests to an Envoy HTTP connection manager: traffic counters,
// the access log on stdout, and export to an OpenTelemetry collector.
func (r reporting) apply(hcm *hcmv3.HttpConnectionManager) {
	if r.counters {
		hcm.AccessLog = append(hcm.AccessLog, requestCounters()...)
	}
	if r.stdout {
		hcm.AccessLog = append(hcm.AccessLog, accessLog())
	}
	if r.collector != nil {
		r.collector.apply(hcm)
	}
}

func newAccessLog(name string, config proto.Message) *accesslogv3.AccessLog {
	return &accesslogv3.AccessLog{Name: name, ConfigType: &accesslogv3.AccessLog_TypedConfig{TypedConfig: pack(config)}}
}

// accessLog returns the logger that writes a line of JSON per request to Envoy's standard output. It omits the query,
// which often contains credentials.
func accessLog() *accesslogv3.AccessLog {
	fields := &structpb.Struct{Fields: map[string]*structpb.Value{
		"time":        structpb.NewStringValue("%START_TIME%"),
		"client":      structpb.NewStringValue("%DOWNSTREAM_REMOTE_ADDRESS%"),
		"method":      structpb.NewStringValue("%REQ(:METHOD)%"),
		"host":        structpb.NewStringValue("%REQ(:AUTHORITY)%"),
		"path":        structpb.NewStringValue(pathWithoutQuery),
		"status":      structpb.NewStringValue("%RESPONSE_CODE%"),
		"flags":       structpb.NewStringValue("%RESPONSE_FLAGS%"),
		"duration_ms": structpb.NewStringValue("%DURATION%"),
		"route":       structpb.NewStringValue("%ROUTE_NAME%"),
		"endpoint":    structpb.NewStringValue(loggedTarget),
	}}
	format := &corev3.SubstitutionFormatString{Format: &corev3.SubstitutionFormatString_JsonFormat{JsonFormat: fields}}
	stdout := &streamv3.StdoutAccessLog{AccessLogFormat: &streamv3.StdoutAccessLog_LogFormat{LogFormat: format}}
	return newAccessLog("stdout", stdout)
}
