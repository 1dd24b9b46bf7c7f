package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// DefaultCertificateSecret is the Secret of type kubernetes.io/tls in the system namespace that
// proxies use for hostnames without a certificate of their own. A Secret with this name in a Tenant's
// namespace replaces it for that Tenant, whose agent cannot read it.
const DefaultCertificateSecret = "fairlead-default-certificate"

// IngressController is the spec.controller of the IngressClasses that agents serve.
const IngressController = "fairlead.dev/ingress"

// GatewayController is the spec.controllerName of the GatewayClasses that agents serve.
const GatewayController = "fairlead.dev/gateway"

// ClassIngress configures how a class serves Ingresses. The settings for trusted proxies and TLS also
// apply to the HTTP, HTTPS and TLS listeners of Gateways.
//
// +kubebuilder:validation:XValidation:rule="has(self.trustedProxies) || !has(self.clientAddressHeader) && !(has(self.acceptProxyProtocol) && self.acceptProxyProtocol)",message="acceptProxyProtocol and clientAddressHeader need trustedProxies"
type ClassIngress struct {
	// domain is the hub's DNS domain. Each Ingress also answers at INGRESS.TENANT.DOMAIN, unless its
	// Tenant has a domain of its own.
	// +optional
	// +kubebuilder:validation:MaxLength=125
	// +kubebuilder:validation:XValidation:rule="!format.dns1123Subdomain().validate(self).hasValue()",message="domain must be a DNS name in lower case, such as lb.example.com"
	Domain string `json:"domain,omitempty"`
	// sharedLoadBalancer names a LoadBalancer of this class in the fairlead-system namespace that
	// serves the Ingresses of all tenants. A tenant can then use only the hostnames that its Tenant
	// delegates to it. By default, each tenant gets its own address and can use any hostname that
	// is not delegated to another.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	SharedLoadBalancer string `json:"sharedLoadBalancer,omitempty"`
	// trustedProxies lists the CIDRs of the CDNs or load balancers in front of Fairlead. Their
	// X-Forwarded-For and X-Forwarded-Proto headers are believed, so source ranges, limits, redirects
	// and logs use the real client. It needs the Envoy data plane.
	// +optional
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=128
	// +kubebuilder:validation:items:MaxLength=49
	// +kubebuilder:validation:XValidation:rule="self.all(r, isCIDR(r) && !r.endsWith('/0'))",message="trustedProxies must be CIDRs, such as 192.0.2.0/24, and cannot cover all addresses"
	// +listType=atomic
	TrustedProxies []string `json:"trustedProxies,omitempty"`
	// clientAddressHeader names the header in which trusted proxies send the client's address, such as
	// CF-Connecting-IP. Defaults to X-Forwarded-For.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9-]+$`
	ClientAddressHeader string `json:"clientAddressHeader,omitempty"`
	// acceptProxyProtocol reads the client's address from a PROXY protocol header of version 1 or 2.
	// Every connection must then come from a trusted proxy and start with that header. Others are closed.
	// +optional
	AcceptProxyProtocol bool `json:"acceptProxyProtocol,omitempty"`
	// allowUnderscoresInHeaders forwards request headers with underscores or dots in their names to the
	// backends of Ingresses. By default, proxies remove them, because many backends take X_User for X-User.
	// Gateways and Contour always forward them.
	// +optional
	AllowUnderscoresInHeaders bool `json:"allowUnderscoresInHeaders,omitempty"`
	// tls holds the default TLS versions and ciphers for the clients of Ingresses and Gateways. Tenants can
	// override each field, but cannot lower a minVersion that is set here. It needs the Envoy data plane.
	// +optional
	TLS *TLSPolicy `json:"tls,omitempty"`
}

// ClassContour serves Ingresses with a Contour installation in the hub. The manager writes an
// HTTPProxy for each hostname. All tenants share Contour's address, so each can use only the
// hostnames that its Tenant delegates to it. The class cannot serve Services.
type ClassContour struct {
	// ingressClassName selects the Contour installation. It must match Contour's
	// --ingress-class-name, and can be omitted if that flag is not set.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	IngressClassName string `json:"ingressClassName,omitempty"`
	// defaultCertificateSecret is the TLS Secret, as NAMESPACE/NAME, for hostnames without a
	// certificate of their own. A TLSCertificateDelegation must delegate it to the tenants' namespaces.
	// +optional
	// +kubebuilder:validation:MaxLength=317
	// +kubebuilder:validation:Pattern=`^[a-z0-9-]+/[a-z0-9.-]+$`
	DefaultCertificateSecret string `json:"defaultCertificateSecret,omitempty"`
}

// PathType selects how a request path is matched.
//
// +kubebuilder:validation:Enum=Exact;Prefix;RegularExpression
type PathType string

const (
	PathExact PathType = "Exact"
	// PathPrefix matches whole path elements: /cart matches /cart and /cart/1, but not /carts.
	PathPrefix PathType = "Prefix"
	// PathRegularExpression matches the whole path, without the query, with RE2 syntax.
	PathRegularExpression PathType = "RegularExpression"
)

// PathMatch selects requests by their path.
type PathMatch struct {
	Type PathType `json:"type"`
	// value is the path or the regular expression.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1024
	Value string `json:"value"`
	// redirectToSlash applies to a value that ends with a slash. A request for the value without that slash
	// gets status 301 to the value, unless another rule has that path. Only Envoy redirects; other data planes
	// ignore this field.
	// +optional
	RedirectToSlash bool `json:"redirectToSlash,omitempty"`

	// rank orders the paths: the highest is tried first, but an Exact path precedes all ranks below 4096.
	// Defaults to the length of value. An agent that rewrites an expression sets it to the length of the original.
	// +optional
	// +kubebuilder:validation:Minimum=1
	Rank int32 `json:"rank,omitempty"`

	// tieBreaker orders the paths that have the same rank: the text that sorts last is tried first. An agent
	// sets it to the original of an expression, as ingress-nginx does.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	TieBreaker string `json:"tieBreaker,omitempty"`

	// amongExpressions marks an Exact or Prefix path that changes while a Route sets pathsAreExpressions for its
	// host. rank and tieBreaker then apply only during that time. type and value can show either form of the path.
	// If value is not the path as written in its source, tieBreaker must be.
	// +optional
	AmongExpressions PathChange `json:"amongExpressions,omitempty" oldProxy:"ignore"`

	// onlyAmong omits the rule while the paths of its host have the other style.
	// +optional
	OnlyAmong PathStyle `json:"onlyAmong,omitempty" oldProxy:"ignore"`

	// wasExact marks an expression that was written as an Exact path. A Prefix path with the same tieBreaker
	// leaves it the requests that do not continue with a slash.
	// +optional
	WasExact bool `json:"wasExact,omitempty" oldProxy:"ignore"`
}

// PathChange says what becomes of a path on a host whose paths are regular expressions.
//
// +kubebuilder:validation:Enum=Expression;Literal
type PathChange string

const (
	// PathBecomesExpression reads the path as an expression that ignores case and matches the start of a path.
	PathBecomesExpression PathChange = "Expression"
	// PathStaysLiteral keeps the match, and only ranks it among the expressions.
	PathStaysLiteral PathChange = "Literal"
)

// PathStyle says how the paths of a host are read.
//
// +kubebuilder:validation:Enum=PlainPaths;Expressions
type PathStyle string

const (
	// PlainPaths is the style of a host for which no Route sets pathsAreExpressions.
	PlainPaths PathStyle = "PlainPaths"
	// ExpressionPaths is the style of the other hosts.
	ExpressionPaths PathStyle = "Expressions"
)

// WildcardDepth is the number of DNS labels that a "*" stands for.
//
// +kubebuilder:validation:Enum=OneLabel;AnyLabels
type WildcardDepth string

const (
	// WildcardOneLabel is the rule of Ingresses: *.example.com matches a.example.com, but not
	// a.b.example.com.
	WildcardOneLabel WildcardDepth = "OneLabel"
	// WildcardAnyLabels is the rule of Gateway API: *.example.com also matches a.b.example.com.
	WildcardAnyLabels WildcardDepth = "AnyLabels"
)

// HeaderMatch selects requests by the value of a header or query parameter.
type HeaderMatch struct {
	// name is the name of the header, in any case, or the exact name of the query parameter.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=256
	Name string `json:"name"`
	// value is the exact value, or an RE2 expression for the whole value.
	// +kubebuilder:validation:MaxLength=4096
	Value string `json:"value"`
	// regularExpression is true if value is a regular expression.
	// +optional
	RegularExpression bool `json:"regularExpression,omitempty"`
}

// CORSStyle selects the rules by which a proxy adds CORS headers.
//
// +kubebuilder:validation:Enum=Gateway;Ingress
type CORSStyle string

const (
	// CORSGateway adds the headers to the responses of rules with a backend. The origin "*" allows every
	// origin, which the response then repeats.
	CORSGateway CORSStyle = "Gateway"

	// CORSIngress is the rule of ingress-nginx. Redirects and fixed responses also get the headers, and the case
	// of an origin does not matter. The origin "*" is sent as it is, so browsers refuse to use credentials.
	CORSIngress CORSStyle = "Ingress"
)

// CORS makes the proxy answer cross-origin preflight requests and add the response headers.
type CORS struct {
	// style defaults to Gateway.
	// +optional
	Style CORSStyle `json:"style,omitempty"`

	// allowOrigins lists origins such as https://example.com or https://*.example.com, or "*".
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=270
	// +listType=atomic
	AllowOrigins []string `json:"allowOrigins"`
	// wildcardDepth applies to the wildcards in allowOrigins. Defaults to OneLabel.
	// +optional
	WildcardDepth WildcardDepth `json:"wildcardDepth,omitempty"`
	// answerAllPreflights makes the proxy also answer the preflight requests of other origins, without
	// allowing them. By default, the backend gets those requests.
	// +optional
	AnswerAllPreflights bool `json:"answerAllPreflights,omitempty"`
	// allowMethods is the value of Access-Control-Allow-Methods.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	AllowMethods string `json:"allowMethods,omitempty"`
	// allowHeaders is the value of Access-Control-Allow-Headers.
	// +optional
	// +kubebuilder:validation:MaxLength=4096
	AllowHeaders string `json:"allowHeaders,omitempty"`
	// exposeHeaders is the value of Access-Control-Expose-Headers.
	// +optional
	// +kubebuilder:validation:MaxLength=4096
	ExposeHeaders string `json:"exposeHeaders,omitempty"`
	// allowCredentials allows cookies and authorization headers.
	// +optional
	AllowCredentials bool `json:"allowCredentials,omitempty"`
	// maxAgeSeconds is how long clients can cache a preflight response.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MaxAgeSeconds int32 `json:"maxAgeSeconds,omitempty"`
}

// Header is an HTTP header.
type Header struct {
	// name is the name of the header, in any case.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=256
	Name string `json:"name"`
	// value is used literally, unless template is true.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=4096
	Value string `json:"value"`
	// template is true if value is a template. The header is left out if the result is empty.
	// +optional
	Template bool `json:"template,omitempty"`

	// skipErrors leaves a response header out unless the status is 200, 201, 204, 206, 301 to 304, 307 or 308.
	// It excludes template.
	// +optional
	SkipErrors bool `json:"skipErrors,omitempty"`

	// inherited marks a header that the source of another Route has asked for. It is left out if the Route
	// would otherwise exceed its budget.
	// +optional
	Inherited bool `json:"inherited,omitempty" oldProxy:"ignore"`
}

// HeaderChanges modifies the headers of a request or response. It cannot modify Host, the headers that
// delimit messages, or those that the proxy sets, such as X-Forwarded-For.
type HeaderChanges struct {
	// set replaces all values of these headers.
	// +optional
	// +kubebuilder:validation:MaxItems=48
	// +listType=atomic
	Set []Header `json:"set,omitempty"`
	// add appends values.
	// +optional
	// +kubebuilder:validation:MaxItems=48
	// +listType=atomic
	Add []Header `json:"add,omitempty"`
	// remove lists the names of headers to remove before set and add apply.
	// +optional
	// +kubebuilder:validation:MaxItems=48
	// +kubebuilder:validation:items:MaxLength=256
	// +listType=atomic
	Remove []string `json:"remove,omitempty"`
}

// WeightedBackend receives a share of a rule's requests.
type WeightedBackend struct {
	// backend is the name of an entry in spec.backends. Without it, this share gets status 500.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Backend string `json:"backend,omitempty"`
	// weight is the share, relative to the sum of all weights.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000
	Weight int32 `json:"weight"`
	// requestHeaders applies only to this share, in addition to the rule's changes.
	// +optional
	RequestHeaders *HeaderChanges `json:"requestHeaders,omitempty"`
	// responseHeaders applies only to this share, in addition to the rule's changes.
	// +optional
	ResponseHeaders *HeaderChanges `json:"responseHeaders,omitempty"`
	// priority enables failover. A backend with a priority gets requests only while it has a healthy
	// target and no backend with a lower number does. It has no effect on passthrough.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	Priority int32 `json:"priority,omitempty"`
}

// Mirror sends a copy of requests to a backend, and ignores its responses.
type Mirror struct {
	// backend is the name of an entry in spec.backends.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Backend string `json:"backend"`
	// perMillion is the number of requests in a million to copy. By default, all are copied.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000
	PerMillion int32 `json:"perMillion,omitempty"`
}

// Redirect answers with the URL of the request, after applying the rule's rewrites.
type Redirect struct {
	// scheme defaults to that of the request.
	// +optional
	// +kubebuilder:validation:Enum=http;https
	Scheme string `json:"scheme,omitempty"`
	// port defaults to the scheme's standard port if scheme or rewriteHostname is set, and to the
	// request's port otherwise.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port,omitempty"`
	// statusCode is 301, 302, 303, 307 or 308. Defaults to 302.
	// +optional
	// +kubebuilder:validation:Minimum=301
	// +kubebuilder:validation:Maximum=308
	StatusCode int32 `json:"statusCode,omitempty"`
}

// RouteRule sends matching requests to a backend. Among the rules of all Routes for a hostname, an
// exact path wins, then the highest rank, the last tieBreaker, a method, the most headers, the most query
// parameters, a percentage, a canary, and the oldest Route.
type RouteRule struct {
	// path selects requests by their path. A rule without it gets the requests that no other rule
	// matches.
	// +optional
	Path *PathMatch `json:"path,omitempty"`
	// headers must all match.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	Headers []HeaderMatch `json:"headers,omitempty"`
	// method is the request method, such as GET.
	// +optional
	// +kubebuilder:validation:MaxLength=16
	// +kubebuilder:validation:Pattern=`^[A-Z]+$`
	Method string `json:"method,omitempty"`
	// queryParams must all match.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	QueryParams []HeaderMatch `json:"queryParams,omitempty"`
	// percent makes the rule match only this share of the requests, chosen at random.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	Percent int32 `json:"percent,omitempty"`
	// canary marks a rule that only diverts requests from another rule with the same path and the same
	// access restrictions. If a canary cannot be applied, it is omitted and that rule gets the requests. It is
	// also omitted while that rule is missing or stricter.
	// +optional
	Canary bool `json:"canary,omitempty"`
	// toMain marks a canary rule that keeps its requests on the backend of that other rule. They count
	// toward the metrics, access logs and client limits of that rule's Route. It has no effect without canary.
	// +optional
	ToMain bool `json:"toMain,omitempty"`
	// denyHost refuses all requests for the hostnames with status 503, including those that other rules
	// and Routes match. The other fields are ignored. It replaces a rule that restricts access if its
	// match cannot be expressed, because another rule might serve the restricted requests.
	// +optional
	DenyHost bool `json:"denyHost,omitempty"`
	// backend is the name of an entry in spec.backends. Set at most one of backend, split, redirect and
	// response. Without any of them, requests get status 503.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Backend string `json:"backend,omitempty"`
	// split divides the requests among several backends.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	Split []WeightedBackend `json:"split,omitempty"`
	// +optional
	Redirect *Redirect `json:"redirect,omitempty"`
	// +optional
	Response *Response `json:"response,omitempty"`
	// +optional
	Affinity *Affinity `json:"affinity,omitempty"`
	// retry replaces the default retries.
	// +optional
	Retry *Retry `json:"retry,omitempty"`
	// mirrors lists backends that get copies of the requests.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	Mirrors []Mirror `json:"mirrors,omitempty"`
	// mirrorHostname replaces the Host header of those copies. It can end with a port.
	// +optional
	// +kubebuilder:validation:MaxLength=259
	MirrorHostname string `json:"mirrorHostname,omitempty"`
	// errorPages excludes rewriteHostname.
	// +optional
	ErrorPages *ErrorPages `json:"errorPages,omitempty"`
	// +optional
	RequestHeaders *HeaderChanges `json:"requestHeaders,omitempty"`
	// +optional
	ResponseHeaders *HeaderChanges `json:"responseHeaders,omitempty"`
	// responseRewrites adapts a backend's redirects and cookies. For each target, the first match applies.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +listType=atomic
	ResponseRewrites []ResponseRewrite `json:"responseRewrites,omitempty"`
	// compression compresses the responses of backends. A data plane without it serves them unchanged.
	// +optional
	Compression *Compression `json:"compression,omitempty"`
	// lastResort puts a rule without a path after all others of its host, including inherited ones. Only the
	// first such rule of a hostname applies, and other hosts do not inherit it.
	// +optional
	LastResort bool `json:"lastResort,omitempty"`
	// redirectToHTTPS answers unencrypted requests with status 308, except ACME HTTP-01 challenges.
	// +optional
	RedirectToHTTPS bool `json:"redirectToHTTPS,omitempty"`
	// rewritePath replaces the whole path. $1 to $9 stand for the groups of a regular expression.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	RewritePath string `json:"rewritePath,omitempty"`
	// rewritePrefix replaces the matched part of a Prefix path. It excludes rewritePath.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	RewritePrefix string `json:"rewritePrefix,omitempty"`
	// rewriteHostname replaces the Host header. Except with redirect, it can end with a port.
	// +optional
	// +kubebuilder:validation:MaxLength=259
	RewriteHostname string `json:"rewriteHostname,omitempty"`
	// timeout limits the time from the end of a request to the end of its response. The client then
	// gets status 504. The default, 0s, means no limit.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('720h')",message="timeout must be a duration between 0s and 720h, such as 30s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	Timeout *metav1.Duration `json:"timeout,omitempty"`
	// idleTimeout ends a request after this time without data. Defaults to 1h.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1s') && duration(self) <= duration('720h')",message="idleTimeout must be a duration between 1s and 720h, such as 60s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	IdleTimeout *metav1.Duration `json:"idleTimeout,omitempty"`
	// maxBodyBytes rejects larger request bodies with status 413. By default, there is no limit.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MaxBodyBytes int64 `json:"maxBodyBytes,omitempty"`

	// bufferBody holds back a request without a Content-Length until its body is complete, and then adds that
	// header. It needs a maxBodyBytes of at most 2 MiB, and does not apply to upgrades or HTTP/2 backends.
	// Only Envoy buffers; other data planes ignore this field.
	// +optional
	BufferBody bool `json:"bufferBody,omitempty"`
	// grpcWeb translates gRPC-Web calls to gRPC. Only Envoy translates; other data planes ignore this field.
	// +optional
	GRPCWeb bool `json:"grpcWeb,omitempty" oldProxy:"ignore=true"`
	// sourceRanges lists the CIDRs of the allowed clients. Others get status 403. By default, all are
	// allowed.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=49
	// +listType=atomic
	SourceRanges []string `json:"sourceRanges,omitempty"`
	// deniedSourceRanges lists the CIDRs of clients that get status 403, even if sourceRanges has them.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=49
	// +listType=atomic
	DeniedSourceRanges []string `json:"deniedSourceRanges,omitempty"`
	// clientAuth applies spec.clientAuth to all rules of the hostnames, including those of other Routes.
	// If that is missing or invalid, they get status 503. If it requires a certificate, unencrypted
	// requests are redirected to HTTPS. Unencrypted ACME HTTP-01 challenges are exempt from both.
	// +optional
	ClientAuth bool `json:"clientAuth,omitempty"`
	// +optional
	BasicAuth *BasicAuth `json:"basicAuth,omitempty"`
	// +optional
	ExternalAuth *ExternalAuth `json:"externalAuth,omitempty"`
	// satisfyAny allows a request that passes one of sourceRanges, basicAuth and externalAuth. By default, it
	// must pass all that are set.
	// +optional
	SatisfyAny bool `json:"satisfyAny,omitempty"`
	// +optional
	ClientLimits *ClientLimits `json:"clientLimits,omitempty"`
	// +optional
	CORS *CORS `json:"cors,omitempty"`
}

// MaxCABundle is the maximum length of a bundle of CA certificates, in bytes.
const MaxCABundle = 64 << 10

// MaxListenerCertificates is the maximum length of RouteListener.Certificates.
const MaxListenerCertificates = 16

// ListenerReference identifies a listener of a LoadBalancer.
type ListenerReference struct {
	// port is a port of the LoadBalancer with mode HTTP or HTTPS.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port"`
	// hostname is a DNS name, in which "*." at the start stands for one or more labels. Without it,
	// the listener has the names that no other listener of the port has.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Hostname string `json:"hostname,omitempty"`
}

// RouteListener divides a port by hostname, like a listener of a Gateway. Only the virtual hosts of
// the most specific listener can serve a request. On a port with mode HTTPS, a listener with neither
// certificates nor passthrough refuses connections.
type RouteListener struct {
	ListenerReference `json:",inline"`
	// certificates lists the names of RouteCertificates in the same namespace. A client gets one that
	// covers its server name, or else the first.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=set
	Certificates []string `json:"certificates,omitempty"`
	// passthrough forwards connections to the passthrough backends of the virtual hosts, instead of
	// routing HTTP requests. With a certificate, it decrypts them first.
	// +optional
	Passthrough bool `json:"passthrough,omitempty"`
	// clientCABundle holds CA certificates in PEM format. Clients must present a certificate that one
	// of them has signed.
	// +optional
	// +kubebuilder:validation:MaxLength=65536
	ClientCABundle string `json:"clientCABundle,omitempty"`
	// allowUnverifiedClients also accepts clients with an invalid certificate or none.
	// +optional
	AllowUnverifiedClients bool `json:"allowUnverifiedClients,omitempty"`
	// tls overrides fields of spec.tls.
	// +optional
	TLS *TLSPolicy `json:"tls,omitempty"`
}

// AliasOfUnlistedHosts is the VirtualHost.AliasOf that refers to the virtual hosts without hostnames.
const AliasOfUnlistedHosts = "*"

// VirtualHost holds the rules for a set of hostnames.
type VirtualHost struct {
	// listener restricts the virtual host to one listener. Without it, the virtual host applies to all
	// ports that have no listeners.
	// +optional
	Listener *ListenerReference `json:"listener,omitempty"`
	// hostnames lists DNS names, which can start with "*.". Without hostnames, the rules apply to the
	// names that no other virtual host has, except on a shared LoadBalancer.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=set
	Hostnames []string `json:"hostnames,omitempty"`
	// wildcardDepth applies to the wildcards in hostnames. Defaults to OneLabel. If several virtual
	// hosts have the same wildcard, the listener of that name or else the first Route sets the depth.
	// AnyLabels is not allowed on a shared LoadBalancer.
	// +optional
	WildcardDepth WildcardDepth `json:"wildcardDepth,omitempty"`
	// aliasOf is the hostname whose rules this virtual host repeats, or "*" for those without hostnames.
	// The requests that other Routes of the namespace restrict on that host get status 503 on this one.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	AliasOf string `json:"aliasOf,omitempty"`
	// inherited marks hostnames that the source of another Route has asked for. They are served only while such
	// a Route is, and only if the budget allows it.
	// +optional
	Inherited bool `json:"inherited,omitempty" oldProxy:"ignore"`
	// pathsAreExpressions changes the paths that have amongExpressions, in all Routes for the hostnames and for
	// aliasOf. This Route is refused if the result exceeds the budget.
	// +optional
	PathsAreExpressions bool `json:"pathsAreExpressions,omitempty" oldProxy:"ignore"`
	// rejected marks a virtual host whose source is not served, and which must not allow further requests. It
	// activates no inherited hostnames, and its pathsAreExpressions only extends the rules that restrict access.
	// +optional
	Rejected bool `json:"rejected,omitempty" oldProxy:"ignore"`
	// owner is the namespace in the tenant cluster that the hostnames belong to. A hostname inherits the
	// rules and the certificate of a wildcard only if both have the same owner, or none.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Owner string `json:"owner,omitempty"`
	// certificate is the name of a RouteCertificate in the same namespace. Without it, HTTPS uses the
	// hub's default certificate for the hostnames that are delegated to the Tenant.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Certificate string `json:"certificate,omitempty"`
	// certificateIsFallback uses certificate only if no other Route has one for the hostname, or for a
	// wildcard that it inherits from.
	// +optional
	CertificateIsFallback bool `json:"certificateIsFallback,omitempty"`
	// expectsDefaultCertificate makes the Route report NoCertificate while a hostname that may use the
	// hub's default certificate has neither that nor another one.
	// +optional
	ExpectsDefaultCertificate bool `json:"expectsDefaultCertificate,omitempty"`
	// block lists the requests that get status 403 before any rule applies, including the rules of other
	// Routes. Only the first block of a hostname applies, so give all hosts of a LoadBalancer the same one.
	// It does not apply to passthrough.
	// +optional
	Block *Block `json:"block,omitempty"`
	// cipherSuites overrides that field of spec.tls, except on a listener. The first Route that sets it for a
	// hostname decides.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=64
	// +listType=atomic
	CipherSuites []string `json:"cipherSuites,omitempty"`
	// strictTransportSecurity is the value of that header in HTTPS responses. The first Route with a
	// hostname decides. Only Envoy sends the header; other data planes ignore this field.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	// +kubebuilder:validation:Pattern=`^max-age=[0-9]{1,10}(; includeSubDomains)?(; preload)?$`
	StrictTransportSecurity string `json:"strictTransportSecurity,omitempty"`
	// passthrough lists the backends that receive the TLS connections for the hostnames, undecrypted.
	// The rules then apply only to unencrypted requests.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	Passthrough []WeightedBackend `json:"passthrough,omitempty"`
	// rules lists the routing rules.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	Rules []RouteRule `json:"rules,omitempty"`
}

// RouteSpec attaches HTTP routing rules to a LoadBalancer's ports with mode HTTP or HTTPS.
type RouteSpec struct {
	// className is the LoadBalancerClass of the LoadBalancer.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ClassName string `json:"className"`
	// loadBalancer names a LoadBalancer in the same namespace. Defaults to the class's
	// spec.ingress.sharedLoadBalancer.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	LoadBalancer string `json:"loadBalancer,omitempty"`
	// precedence breaks ties between Routes: the value that sorts first wins. Agents set it to the
	// creation time and name of the Ingress or route.
	// +optional
	// +kubebuilder:validation:MaxLength=400
	Precedence string `json:"precedence,omitempty"`
	// listeners adds listeners to the LoadBalancer, which must be in the same namespace.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	Listeners []RouteListener `json:"listeners,omitempty"`
	// clientAuth verifies the clients of the virtual hosts that have a rule with clientAuth.
	// +optional
	ClientAuth *ClientAuth `json:"clientAuth,omitempty"`
	// tls overrides fields of the class's spec.ingress.tls. On the ports without listeners, the first Route
	// that sets it decides for all of the namespace's hostnames, because they share connections.
	// +optional
	TLS *TLSPolicy `json:"tls,omitempty"`
	// virtualHosts lists the hostnames and their rules.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	VirtualHosts []VirtualHost `json:"virtualHosts,omitempty"`
	// backends lists the destinations of the rules.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +listType=map
	// +listMapKey=name
	Backends []RouteBackend `json:"backends,omitempty"`
	// unlistedHosts applies to the hostnames that no Route lists, and to clients without SNI. Virtual hosts
	// without hostnames take precedence. It has no effect if tenants share the LoadBalancer, or on ports with listeners.
	// +optional
	UnlistedHosts *UnlistedHosts `json:"unlistedHosts,omitempty"`
}

// UnlistedHosts holds defaults for a whole LoadBalancer. The first Route that has one decides.
type UnlistedHosts struct {
	// certificate names a RouteCertificate.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Certificate string `json:"certificate,omitempty"`
	// backend names the backend for the requests. Without it, they get status 404.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Backend string `json:"backend,omitempty"`
	// requestHeaders changes the requests to the backend.
	// +optional
	RequestHeaders *HeaderChanges `json:"requestHeaders,omitempty"`
	// responseHeaders changes its responses.
	// +optional
	ResponseHeaders *HeaderChanges `json:"responseHeaders,omitempty"`
}

// RouteStatus is the observed state of a Route.
type RouteStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// addresses lists the IP addresses of the LoadBalancer. They appear once the Route has been
	// programmed, and stay during later changes.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	Addresses []string `json:"addresses,omitempty"`
	// admittedGeneration is the last generation that fit in the Tenant's spec.quota.routeMemoryMiB. It is
	// unset while the Route does not fit. New and edited Routes cannot displace an admitted one.
	// +optional
	// +kubebuilder:validation:Minimum=0
	AdmittedGeneration int64 `json:"admittedGeneration,omitempty"`
	// conditions are Programmed, Degraded if a part of the Route is not served, and DNSFailed if a
	// hostname in a DNSZone is not published.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Route routes HTTP requests by hostname and path. An agent creates one for each Ingress, and for the
// listeners and routes of Gateways.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=routes,shortName=flroute,categories=fairlead
// +kubebuilder:printcolumn:name="Hostnames",type=string,JSONPath=`.spec.virtualHosts[0].hostnames`
// +kubebuilder:printcolumn:name="Address",type=string,JSONPath=`.status.addresses[0]`
// +kubebuilder:printcolumn:name="Programmed",type=string,JSONPath=`.status.conditions[?(@.type=="Programmed")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Programmed")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 63",message="metadata.name must be at most 63 characters"
type Route struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec RouteSpec `json:"spec"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status RouteStatus `json:"status,omitempty"`
}

// RouteList is a list of Routes.
//
// +kubebuilder:object:root=true
type RouteList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Route `json:"items"`
}
