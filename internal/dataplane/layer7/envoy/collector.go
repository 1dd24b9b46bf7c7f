package envoy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpointv3 "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	tracev3 "github.com/envoyproxy/go-control-plane/envoy/config/trace/v3"
	otlplogv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/open_telemetry/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	uuidv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/request_id/uuid/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	tracingv3 "github.com/envoyproxy/go-control-plane/envoy/type/tracing/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	otlpv1 "go.opentelemetry.io/proto/otlp/common/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// collectorCluster has a dot, so that its statistics are not taken for a tenant's.
	collectorCluster = "fairlead.otlp"
	serviceName      = "fairlead"
	// systemCAFile is in Envoy's image, and on Debian and Ubuntu.
	systemCAFile = "/etc/ssl/certs/ca-certificates.crt"
	// collectorRetryInterval applies while Envoy cannot read the CA file, which a kubelet may still be mounting.
	collectorRetryInterval = 30 * time.Second

	pathWithoutQuery = "%PATH(NQ:ORIG_OR_PATH)%"
)

// CollectorOptions makes Envoy export to an OpenTelemetry collector, with OTLP over gRPC.
type CollectorOptions struct {
	// Endpoint is a host and a port. If it is empty, nothing is exported.
	Endpoint string
	// TLS verifies the collector with CAFile, or with the system's CAs. Envoy reads the file.
	TLS    bool
	CAFile string

	Logs bool
	// TracePercent is the share of requests that start a sampled trace. With 0, Envoy does not trace.
	TracePercent float64
}

// collector holds the configuration for valid CollectorOptions.
type collector struct {
	CollectorOptions
	// proxy is the name of the proxy.
	proxy   string
	cluster *resource
}

// newCollector validates the --otlp-* flags, and prepares the cluster through which Envoy exports logs and traces to
// an OpenTelemetry collector. It returns nil if there is no endpoint.
func newCollector(o CollectorOptions, proxy string) (*collector, error) {
	validPercent := o.TracePercent >= 0 && o.TracePercent <= 100
	switch {
	case !validPercent:
		return nil, errors.New("--otlp-trace-percent must be from 0 to 100")
	case o.CAFile != "" && !o.TLS:
		return nil, errors.New("--otlp-ca-file requires --otlp-tls")
	case o.Endpoint == "" && o.TracePercent > 0:
		return nil, errors.New("--otlp-trace-percent requires --otlp-endpoint")
	case o.Endpoint == "":
		return nil, nil
	}

	host, portText, splitErr := net.SplitHostPort(o.Endpoint)
	port, portErr := strconv.ParseUint(portText, 10, 16)
	if splitErr != nil || portErr != nil || host == "" || port == 0 {
		return nil, fmt.Errorf("--otlp-endpoint %q must be a host and a port, such as collector.example.com:4317", o.Endpoint)
	}

	cluster := collectorClusterAt(host, uint32(port))
	if o.TLS {
		cluster.TransportSocket = collectorTLS(host, cmp.Or(o.CAFile, systemCAFile))
	}
	return &collector{CollectorOptions: o, proxy: proxy, cluster: newResource(clusterType, collectorCluster, encode(cluster))}, nil
}

// collectorClusterAt returns the Envoy cluster through which Envoy exports access logs and traces to the
// OpenTelemetry collector at host and port.
func collectorClusterAt(host string, port uint32) *clusterv3.Cluster {
	socket := &corev3.SocketAddress{Address: host, PortSpecifier: &corev3.SocketAddress_PortValue{PortValue: port}}
	endpoint := &endpointv3.LbEndpoint{HostIdentifier: &endpointv3.LbEndpoint_Endpoint{Endpoint: &endpointv3.Endpoint{
		Address: &corev3.Address{Address: &corev3.Address_SocketAddress{SocketAddress: socket}},
	}}}
	options := protocolOptions(&layer7.Backend{Backend: lb.Backend{HTTP2: true}})
	options.RetryPolicy = nil

	// The default circuit breakers limit the batches that wait for a slow collector.
	return &clusterv3.Cluster{
		Name:                 collectorCluster,
		ClusterDiscoveryType: &clusterv3.Cluster_Type{Type: clusterv3.Cluster_STRICT_DNS},
		DnsLookupFamily:      clusterv3.Cluster_V4_PREFERRED,
		// Otherwise an unreachable DNS server would delay Envoy's start.
		WaitForWarmOnInit: wrapperspb.Bool(false),
		LoadAssignment: &endpointv3.ClusterLoadAssignment{
			ClusterName: collectorCluster,
			Endpoints:   []*endpointv3.LocalityLbEndpoints{{LbEndpoints: []*endpointv3.LbEndpoint{endpoint}}},
		},
		TypedExtensionProtocolOptions: map[string]*anypb.Any{string(proto.MessageName(options)): pack(options)},
	}
}

// collectorTLS returns the TLS settings for Envoy's connections to the OpenTelemetry collector. The
// collector's certificate must be signed by a CA in caFile, and be valid for host, a DNS name or an IP
// address.
func collectorTLS(host, caFile string) *corev3.TransportSocket {
	settings := upstreamTLS(&layer7.Backend{}, "h2")
	name := &tlsv3.SubjectAltNameMatcher{SanType: tlsv3.SubjectAltNameMatcher_IP_ADDRESS, Matcher: exactMatcher(host)}
	if net.ParseIP(host) == nil {
		name.SanType = tlsv3.SubjectAltNameMatcher_DNS
		settings.Sni = host
	}

	settings.CommonTlsContext.ValidationContextType = &tlsv3.CommonTlsContext_ValidationContext{
		ValidationContext: &tlsv3.CertificateValidationContext{
			TrustedCa:                 &corev3.DataSource{Specifier: &corev3.DataSource_Filename{Filename: caFile}},
			MatchTypedSubjectAltNames: []*tlsv3.SubjectAltNameMatcher{name},
		},
	}
	return tlsSocket(settings)
}

// addCollector sends Envoy the cluster through which it exports logs and traces to an OpenTelemetry collector,
// if one is configured. Envoy rejects it while it cannot read the CA file. That must not count as a problem of
// any listener, so the rejection is kept separately, for awaitWork to retry.
func (s *session) addCollector(ctx context.Context) error {
	if s.reporting.collector == nil {
		return nil
	}

	xds := s.stream
	xds.offer(xds.clusters, s.reporting.collector.cluster)
	if err := xds.settle(ctx); err != nil {
		return err
	}
	s.collectorRejection = xds.clusters.rejected[collectorCluster]
	delete(xds.clusters.rejected, collectorCluster)
	return nil
}

// awaitWork answers Envoy's xDS requests between two updates, until the session is woken for the next one. If
// Envoy has rejected the cluster for the OpenTelemetry collector, it retries that meanwhile, because a kubelet
// may still be mounting the CA file.
func (s *Server) awaitWork(ctx context.Context, current *session) error {
	for current.collectorRejection != "" {
		s.log.Warn("Envoy cannot export to the OpenTelemetry collector; check --otlp-ca-file", "err", current.collectorRejection)
		untilRetry, cancel := context.WithTimeout(ctx, collectorRetryInterval)
		err := current.stream.serveUntil(untilRetry, current.wake)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if err := current.addCollector(ctx); err != nil {
			return err
		}
	}
	return current.stream.serveUntil(ctx, current.wake)
}

// apply makes an HTTP connection manager export access logs and traces to the OpenTelemetry collector, each if
// it is enabled.
func (c *collector) apply(hcm *hcmv3.HttpConnectionManager) {
	if c.Logs {
		hcm.AccessLog = append(hcm.AccessLog, c.accessLog())
	}
	if c.TracePercent > 0 {
		hcm.Tracing = c.tracing()
		// By default, Envoy writes its sampling decision into the client's X-Request-ID.
		keepID := &uuidv3.UuidRequestIdConfig{PackTraceReason: wrapperspb.Bool(false)}
		hcm.RequestIdExtension = &hcmv3.RequestIDExtension{TypedConfig: pack(keepID)}
	}
}

func (c *collector) service() *corev3.GrpcService {
	target := &corev3.GrpcService_EnvoyGrpc{ClusterName: collectorCluster, Authority: c.Endpoint}
	return &corev3.GrpcService{
		TargetSpecifier: &corev3.GrpcService_EnvoyGrpc_{EnvoyGrpc: target},
		Timeout:         durationpb.New(10 * time.Second),
	}
}

// accessLog returns the Envoy logger that exports a record of each request to the OpenTelemetry collector. The
// records omit the query string.
func (c *collector) accessLog() *accesslogv3.AccessLog {
	text := func(value string) *otlpv1.AnyValue {
		return &otlpv1.AnyValue{Value: &otlpv1.AnyValue_StringValue{StringValue: value}}
	}
	return newAccessLog("otlp", &otlplogv3.OpenTelemetryAccessLogConfig{
		GrpcService:          c.service(),
		DisableBuiltinLabels: true,
		ResourceAttributes: &otlpv1.KeyValueList{Values: []*otlpv1.KeyValue{
			{Key: "service.name", Value: text(serviceName)},
			{Key: "service.instance.id", Value: text(c.proxy)},
		}},
		Body: text("%REQ(:METHOD)% %REQ(:AUTHORITY)%" + pathWithoutQuery + " %RESPONSE_CODE%"),
		Attributes: &otlpv1.KeyValueList{Values: []*otlpv1.KeyValue{
			{Key: "client.address", Value: text("%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%")},
			{Key: "http.request.method", Value: text("%REQ(:METHOD)%")},
			{Key: "server.address", Value: text("%REQ(:AUTHORITY)%")},
			{Key: "url.path", Value: text(pathWithoutQuery)},
			{Key: "http.response.status_code", Value: text("%RESPONSE_CODE%")},
			{Key: "fairlead.route", Value: text("%ROUTE_NAME%")},
			{Key: "fairlead.target", Value: text(loggedTarget)},
			{Key: "fairlead.duration_ms", Value: text("%DURATION%")},
			{Key: "fairlead.details", Value: text("%RESPONSE_CODE_DETAILS%")},
		}},
	})
}

// tracing returns the settings with which Envoy traces a share of the requests, and exports the spans to the
// OpenTelemetry collector. URLs lack their query, which often contains credentials.
func (c *collector) tracing() *hcmv3.HttpConnectionManager_Tracing {
	tag := func(name, format string) *tracingv3.CustomTag {
		return &tracingv3.CustomTag{Tag: name, Type: &tracingv3.CustomTag_Value{Value: format}}
	}
	tracer := &tracev3.OpenTelemetryConfig{GrpcService: c.service(), ServiceName: serviceName}
	return &hcmv3.HttpConnectionManager_Tracing{
		Provider:       &tracev3.Tracing_Http{Name: "otlp", ConfigType: &tracev3.Tracing_Http_TypedConfig{TypedConfig: pack(tracer)}},
		RandomSampling: &typev3.Percent{Value: c.TracePercent},
		ClientSampling: &typev3.Percent{},
		CustomTags: []*tracingv3.CustomTag{
			tag("fairlead.route", "%ROUTE_NAME%"),
			tag("fairlead.proxy", escapeFormat(c.proxy)),
			// Envoy's own values for these include the query.
			tag("http.url", "%REQ(X-FORWARDED-PROTO)%://%REQ(:AUTHORITY)%"+pathWithoutQuery),
			tag("grpc.path", pathWithoutQuery),
		},
	}
}
