package envoy

import (
	"cmp"
	"math"
	"net/netip"
	"strings"
	"time"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpointv3 "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	previoushostsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/retry/host/previous_hosts/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	httpv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/upstreams/http/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// maxAttempts is the number of endpoints that a request tries to connect to.
const maxAttempts = 3

// maxDraws is how often a retry draws an endpoint to find one that the request has not tried. Least request rarely
// draws a healthy endpoint, which is busy, while several others refuse connections.
const maxDraws = 100

// loggedTarget prints the Hostname of an endpoint, which only aliases have, or else its address.
const loggedTarget = "%UPSTREAM_HOST_NAME%"

// notReceived lists the retry conditions in which the server has not processed the request.
const notReceived = "connect-failure,refused-stream,reset-before-request"

// maxMirrorDuration ends a mirrored request, which no client cancels. It counts toward the quota until then.
const maxMirrorDuration = time.Minute

// backendFeatures holds the features that clusters implement.
const backendFeatures = lb.FeatureHTTP2Backends | lb.FeatureTLSBackends | lb.FeatureVerifyBackends | lb.FeatureBackendServerName |
	lb.FeatureSlowStart

// backendUse identifies a cluster.
type backendUse struct {
	id   lb.BackendID
	kind useKind
}

// useKind is the first part of a cluster's name.
type useKind string

const (
	forRequests useKind = "http"
	// forRuleRetries has no retry policy, because that would replace the policy of a route.
	forRuleRetries useKind = "retry"
	// forUpgrades always uses HTTP/1.1, and ejects nothing.
	forUpgrades useKind = "upgrade"
	// forMirrors has a lower limit.
	forMirrors useKind = "mirror"
	// forPassthrough adds a layer of TLS only if the backend is verified.
	forPassthrough useKind = "tcp"
)

func (u backendUse) clusterName() string {
	return string(u.kind) + "/" + string(u.id.Tenant) + "/" + string(u.id.Pool)
}

// httpUses returns the clusters that carry the requests of a backend.
func httpUses(id lb.BackendID, b *layer7.Backend) []backendUse {
	uses := []backendUse{{id: id, kind: forRequests}}
	if b.RuleRetries {
		uses = append(uses, backendUse{id: id, kind: forRuleRetries})
	}
	if b.HTTP1Upgrades {
		uses = append(uses, backendUse{id: id, kind: forUpgrades})
	}
	if b.MaxMirrored > 0 {
		uses = append(uses, backendUse{id: id, kind: forMirrors})
	}
	return uses
}

// backendUses returns the clusters that a Config needs. It can repeat them.
func backendUses(c *layer7.Config) (uses []backendUse) {
	for id, b := range c.Backends {
		uses = append(uses, httpUses(id, b)...)
	}
	for _, l := range c.Listeners {
		for _, h := range l.Hosts {
			for _, share := range h.Passthrough {
				if c.Backends[share.Backend] != nil {
					uses = append(uses, backendUse{id: share.Backend, kind: forPassthrough})
				}
			}
		}
	}
	return uses
}

// backend holds the resources for one backendUse.
type backend struct {
	source             *layer7.Backend
	cluster, endpoints *resource
	rejected           bool
}

// reject replaces the cluster with one that has no endpoints, so that Envoy stops using the previous
// TLS settings.
func (b *backend) reject() {
	name := b.cluster.Name
	b.rejected = true
	empty := &clusterv3.Cluster{Name: name, LoadAssignment: &endpointv3.ClusterLoadAssignment{ClusterName: name}}
	b.cluster = newResource(clusterType, name, encode(empty))
}

// newBackend encodes the Envoy cluster and the endpoint list for one use of a backend. An endpoint behind a tunnel
// gets the address that logs should show as its hostname.
func newBackend(use backendUse, b *layer7.Backend) *backend {
	name := use.clusterName()
	locality := &endpointv3.LocalityLbEndpoints{}
	for _, e := range b.Endpoints {
		endpoint := &endpointv3.Endpoint{Address: socketAddress(e)}
		if address, ok := b.Aliases[e.Addr()]; ok {
			endpoint.Hostname = netip.AddrPortFrom(address, e.Port()).String()
		}
		locality.LbEndpoints = append(locality.LbEndpoints, &endpointv3.LbEndpoint{
			HostIdentifier: &endpointv3.LbEndpoint_Endpoint{Endpoint: endpoint},
		})
	}
	assignment := &endpointv3.ClusterLoadAssignment{ClusterName: name, Endpoints: []*endpointv3.LocalityLbEndpoints{locality}}
	return &backend{
		source:    b,
		cluster:   newResource(clusterType, name, encode(cluster(use, b))),
		endpoints: newResource(endpointType, name, encode(assignment)),
	}
}

// cluster returns the Envoy cluster for one use of a backend. Ordinary requests, rules with retries, upgrades,
// mirrors and TLS passthrough need different settings, so each has its own cluster.
func cluster(use backendUse, b *layer7.Backend) *clusterv3.Cluster {
	endpointSource := fromStream()
	// If the proxy stops between a cluster and its endpoints, the default timeout unblocks Envoy.
	endpointSource.InitialFetchTimeout = nil
	c := &clusterv3.Cluster{
		Name:                 use.clusterName(),
		AltStatName:          clusterStatName(use.id.Tenant, b),
		ClusterDiscoveryType: &clusterv3.Cluster_Type{Type: clusterv3.Cluster_EDS},
		EdsClusterConfig:     &clusterv3.Cluster_EdsClusterConfig{EdsConfig: endpointSource},
		ConnectTimeout:       durationpb.New(cmp.Or(b.ConnectTimeout, 5*time.Second)),
		CommonLbConfig:       &clusterv3.Cluster_CommonLbConfig{HealthyPanicThreshold: &typev3.Percent{}},
		CircuitBreakers:      circuitBreakers(use, b),

		PerConnectionBufferLimitBytes: wrapperspb.UInt32(layer7.BufferBytes),
		UpstreamBindConfig:            &corev3.BindConfig{SocketOptions: socketOptions()},
		UpstreamConnectionOptions:     &clusterv3.UpstreamConnectionOptions{TcpKeepalive: keepalive()},
	}
	if use.kind == forPassthrough {
		if b.Verify != nil {
			c.TransportSocket = tlsSocket(upstreamTLS(b))
		}
		return c
	}

	if use.kind == forUpgrades {
		http1 := *b
		http1.HTTP2 = false
		b = &http1
	}
	options := protocolOptions(b)
	applyBalancing(c, options, use.kind, b)
	if use.kind == forRuleRetries {
		options.RetryPolicy = nil
	}
	if use.kind == forMirrors {
		options.CommonHttpProtocolOptions.MaxStreamDuration = durationpb.New(maxMirrorDuration)
		options.HttpFilters = mirrorFilters()
	}
	c.TypedExtensionProtocolOptions = map[string]*anypb.Any{string(proto.MessageName(options)): pack(options)}
	switch {
	case b.TLS && b.HTTP2:
		c.TransportSocket = tlsSocket(upstreamTLS(b, "h2"))
	case b.TLS:
		c.TransportSocket = tlsSocket(upstreamTLS(b, "http/1.1"))
	}
	return c
}

// circuitBreakers applies the tenant's limit on concurrent requests, or on connections for passthrough, to one
// cluster. The limit is lower for mirrors, and for backends whose rules enlarge requests.
func circuitBreakers(use backendUse, b *layer7.Backend) *clusterv3.CircuitBreakers {
	requests := cmp.Or(b.MaxRequests, math.MaxInt32)
	if use.kind == forMirrors {
		requests = b.MaxMirrored
	}
	limit := wrapperspb.UInt32(uint32(max(requests/(1+b.ExtraRequests), 1)))
	thresholds := &clusterv3.CircuitBreakers_Thresholds{
		MaxRequests:        limit,
		MaxPendingRequests: limit,
		MaxRetries:         limit,
		MaxConnections:     limit,
	}
	if use.kind != forPassthrough {
		// Idle connections of one worker must not make the requests of another wait.
		thresholds.MaxConnections = wrapperspb.UInt32(math.MaxInt32)
	}
	return &clusterv3.CircuitBreakers{Thresholds: []*clusterv3.CircuitBreakers_Thresholds{thresholds}}
}

// protocolOptions returns the HTTP version, connection lifetimes and default retry policy for Envoy's connections to
// b.
func protocolOptions(b *layer7.Backend) *httpv3.HttpProtocolOptions {
	version := &httpv3.HttpProtocolOptions_ExplicitHttpConfig{}
	if b.HTTP2 {
		version.ProtocolConfig = &httpv3.HttpProtocolOptions_ExplicitHttpConfig_Http2ProtocolOptions{
			Http2ProtocolOptions: http2Options(),
		}
	} else {
		version.ProtocolConfig = &httpv3.HttpProtocolOptions_ExplicitHttpConfig_HttpProtocolOptions{
			HttpProtocolOptions: &corev3.Http1ProtocolOptions{},
		}
	}

	connections := &corev3.HttpProtocolOptions{
		IdleTimeout:     durationpb.New(time.Minute),
		MaxHeadersCount: wrapperspb.UInt32(lb.MaxHeaderCount),
	}
	if b.MaxReuse() > 0 {
		connections.MaxConnectionDuration = durationpb.New(b.MaxReuse())
	}
	return &httpv3.HttpProtocolOptions{
		CommonHttpProtocolOptions: connections,
		UpstreamProtocolOptions:   &httpv3.HttpProtocolOptions_ExplicitHttpConfig_{ExplicitHttpConfig: version},
		RetryPolicy:               retryPolicy(),
	}
}

// upstreamTLS returns the TLS settings for Envoy's connections to b. Envoy verifies the backend's certificate, and
// can present a client certificate, only if b.Verify is set.
func upstreamTLS(b *layer7.Backend, alpn ...string) *tlsv3.UpstreamTlsContext {
	common := &tlsv3.CommonTlsContext{
		AlpnProtocols: alpn,
		TlsParams: &tlsv3.TlsParameters{
			TlsMaximumProtocolVersion: tlsv3.TlsParameters_TLSv1_3,
			// With TLS 1.2, a backend can use a certificate only if its curve is in this list.
			EcdhCurves:          []string{"X25519", "P-256", "P-384", "P-521"},
			SignatureAlgorithms: peerSignatureAlgorithms(),
		},
	}
	if b.Verify == nil {
		return &tlsv3.UpstreamTlsContext{CommonTlsContext: common, Sni: b.ServerName}
	}
	validation := &tlsv3.CertificateValidationContext{TrustedCa: inline([]byte(b.Verify.CABundle))}
	for _, name := range b.Verify.SubjectAltNames {
		m := &tlsv3.SubjectAltNameMatcher{SanType: tlsv3.SubjectAltNameMatcher_DNS, Matcher: exactMatcher(name)}
		if strings.Contains(name, ":") {
			m.SanType = tlsv3.SubjectAltNameMatcher_URI
		}
		validation.MatchTypedSubjectAltNames = append(validation.MatchTypedSubjectAltNames, m)
	}
	common.ValidationContextType = &tlsv3.CommonTlsContext_ValidationContext{ValidationContext: validation}
	if c := b.ClientCertificate; c != nil {
		chain, key := lb.EncodeCertificate(c.Parsed)
		common.TlsCertificates = []*tlsv3.TlsCertificate{{CertificateChain: inline(chain), PrivateKey: inline(key)}}
	}
	return &tlsv3.UpstreamTlsContext{CommonTlsContext: common, Sni: b.Verify.ServerName}
}

// retryPolicy belongs to each cluster instead of each virtual host, because Envoy rebuilds all virtual
// hosts of a table when one changes.
func retryPolicy() *routev3.RetryPolicy {
	return &routev3.RetryPolicy{
		RetryOn:                       notReceived,
		NumRetries:                    wrapperspb.UInt32(maxAttempts - 1),
		HostSelectionRetryMaxAttempts: maxDraws,
		RetryHostPredicate: []*routev3.RetryPolicy_RetryHostPredicate{{
			Name:       "envoy.retry_host_predicates.previous_hosts",
			ConfigType: &routev3.RetryPolicy_RetryHostPredicate_TypedConfig{TypedConfig: pack(&previoushostsv3.PreviousHostsPredicate{})},
		}},
	}
}

// http2Options limits the memory that one connection can take.
func http2Options() *corev3.Http2ProtocolOptions {
	return &corev3.Http2ProtocolOptions{
		MaxConcurrentStreams:        wrapperspb.UInt32(layer7.MaxStreams),
		InitialStreamWindowSize:     wrapperspb.UInt32(streamWindowBytes),
		InitialConnectionWindowSize: wrapperspb.UInt32(1 << 20),
	}
}
