package lb

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// KindRoute is the kind of a Problem that affects a Route.
const KindRoute = "Route"

// Mode is the application protocol of a Frontend. The zero value forwards connections unchanged.
type Mode string

const (
	ModeHTTP  Mode = "HTTP"
	ModeHTTPS Mode = "HTTPS"
)

// PathType selects how a Rule matches the request path, which excludes the query.
type PathType string

const (
	PathExact PathType = "Exact"
	// PathPrefix matches whole path elements. The path has no trailing slash, unless it is "/".
	PathPrefix PathType = "Prefix"
	// PathRegex matches the whole path with an RE2 expression.
	PathRegex PathType = "RegularExpression"
)

// HeaderMatch matches the whole value of a request header or query parameter. A header's Name is in
// lower case.
type HeaderMatch struct {
	Name, Value string
	Regex       bool
}

// CORS configures cross-origin requests. An origin is "*", or has at most one "*", which stands for
// one DNS label, or for several on a RouteListener. The other strings are header values.
type CORS struct {
	AllowOrigins                              []string
	AllowMethods, AllowHeaders, ExposeHeaders string
	AllowCredentials                          bool
	MaxAge                                    time.Duration
}

// BackendID identifies a Backend. It is comparable.
type BackendID struct {
	Tenant TenantID
	Pool   PoolID
}

// Header is an HTTP header. Name is in lower case.
type Header struct{ Name, Value string }

// HeaderChanges removes, replaces and appends headers, in that order.
type HeaderChanges struct {
	Remove   []string
	Set, Add []Header
}

// Empty reports whether c changes nothing.
func (c HeaderChanges) Empty() bool { return len(c.Remove)+len(c.Set)+len(c.Add) == 0 }

// Share is a part of a Rule's requests or a Frontend's connections. In a Rule, Weight is positive.
type Share struct {
	Backend BackendID
	Weight  int
	// Priority, unless it is 0, restricts the Share to times when it has an eligible target and no
	// Share with a lower Priority does. See FailOver.
	Priority int
	// Headers is nil, except in a Share of Rule.Split that changes headers.
	Headers *ShareHeaders
}

// ShareHeaders holds the header changes of one Share.
type ShareHeaders struct{ Request, Response HeaderChanges }

// Redirect answers with the request's URL after the Rule's rewrites.
type Redirect struct {
	// Scheme is "http", "https", or "" for that of the request.
	Scheme string
	// Port 0 is the scheme's standard port if the scheme or hostname changes, and otherwise the request's.
	Port uint16
	// Status is 301, 302, 303, 307 or 308.
	Status int
}

// DefaultRequestIdleTimeout applies to a Rule without an IdleTimeout.
const DefaultRequestIdleTimeout = time.Hour

// Rule selects HTTP requests and says what to do with them. Its strings come from tenants. They are
// printable ASCII, but can contain any character that is special in a configuration language.
type Rule struct {
	// Tenant and Route identify the Route that the rule belongs to.
	Tenant TenantID
	Route  string

	PathType PathType
	Path     string
	// Method is empty for all methods.
	Method         string
	Headers, Query []HeaderMatch
	// Percent, unless it is 0, makes the rule match only this share of the requests.
	Percent int
	// Fallback is true for a default backend. Such a rule has the prefix "/", and comes last.
	Fallback bool
	// First puts the rule before all others of its host.
	First bool

	// Sources lists the allowed clients, in both IP families. Others get status 403. If it is empty,
	// all are allowed.
	Sources []netip.Prefix
	// RedirectToHTTPS answers with status 308 and the same URL with the scheme https and no port.
	RedirectToHTTPS bool
	// At most one of Backend, Split and Redirect is set. With none, requests get status 503. A Share of
	// Split without a Backend gets status 500.
	Backend  BackendID
	Split    []Share
	Redirect *Redirect
	// Mirrors get copies of Weight requests in a million.
	Mirrors                         []Share
	RequestHeaders, ResponseHeaders HeaderChanges
	// RewritePrefix, if set, replaces the matched part of a PathPrefix. It excludes RewritePath.
	RewritePrefix   string
	RewriteHostname string
	// Timeout, unless it is 0, limits the time from the end of a request to the end of its response.
	Timeout time.Duration
	// RewritePath, if set, replaces the whole path. With PathRegex, $1 to $9 stand for groups.
	RewritePath string
	// IdleTimeout ends a request or WebSocket after this time without data.
	IdleTimeout time.Duration
	// MaxBodyBytes, unless it is 0, rejects larger requests with status 413.
	MaxBodyBytes int64
	CORS         *CORS
}

// Backend describes how to send HTTP requests to a Pool.
type Backend struct {
	// HTTP2 selects HTTP/2 with prior knowledge. TLS encrypts.
	HTTP2, TLS bool
	// Verify is nil if any certificate is accepted. Otherwise, TLS is true.
	Verify *BackendTLS
	// NodePort is true if the targets forward each connection to a Pod of their choice.
	NodePort       bool
	ConnectTimeout time.Duration
}

// BackendTLS says how to verify the certificate of a Backend.
type BackendTLS struct {
	// CABundle holds only valid certificates, in PEM format.
	ServerName, CABundle string
	// The certificate must have one of the SubjectAltNames. Those with a colon are URIs.
	SubjectAltNames []string
	// ClientCertificate is the name of one of the tenant's certificates, or "".
	ClientCertificate string
}

// ListenerID identifies a RouteListener within its LoadBalancer. It is comparable.
type ListenerID struct {
	Port uint16
	// Hostname is like VirtualHost.Name.
	Hostname string
}

// RouteListener owns the hostnames of a port that match it more closely than any other.
type RouteListener struct {
	ListenerID
	// Route is the name of the Route that declares the listener.
	Route string
	// Certificate is the name of one of the tenant's certificates, or "".
	Certificate string
	// Passthrough forwards connections instead of requests. It decrypts them if there is a Certificate.
	Passthrough bool
	// ClientCABundle, if set, holds the valid PEM certificates against which clients are verified.
	ClientCABundle         string
	AllowUnverifiedClients bool
}

// VirtualHost is one Route's part of the configuration of a hostname.
type VirtualHost struct {
	// Listener is zero if the host applies to all ports without a RouteListener.
	Listener ListenerID
	// Name is a hostname in lower case, a wildcard such as *.example.com, or "" for all other
	// hostnames. A wildcard stands for one label, or for one or more if there is a Listener.
	Name string
	// Certificate is the name of one of the tenant's certificates, or "".
	Certificate string
	// Passthrough, if set, receives the TLS connections.
	Passthrough []Share
	Rules       []*Rule
}

// Route attaches virtual hosts to the HTTP frontends of a LoadBalancer.
type Route struct {
	Name string
	// Precedence breaks ties between Routes. The lowest value wins.
	Precedence string
	// Parent is the tenant of the LoadBalancer. The Route applies only if the frontend has its Class.
	Parent              TenantID
	LoadBalancer, Class string
	Listeners           []RouteListener
	Hosts               []VirtualHost
	// Reserved lists hostnames of other tenants that the Route's wildcards must not match.
	Reserved []string
	// Backends describes the Pools that the Route uses. They are in its tenant's Snapshot.
	Backends map[PoolID]Backend
}

// Denied returns a rule that matches the same requests as r and refuses them.
func (r *Rule) Denied() *Rule {
	return &Rule{Tenant: r.Tenant, Route: r.Route, PathType: r.PathType, Path: r.Path, Method: r.Method, Headers: r.Headers, Query: r.Query, Percent: r.Percent, Fallback: r.Fallback, First: r.First}
}

// Unmatchable returns the replacement for a rule whose match cannot be evaluated. It is nil unless r
// restricts access. In that case it refuses all requests for the host, because another rule might
// otherwise serve the restricted ones.
func (r *Rule) Unmatchable() *Rule {
	answers := r.Backend != (BackendID{}) || len(r.Split) > 0 || r.Redirect != nil
	if len(r.Sources) == 0 && answers || len(r.Headers) > 0 || r.Percent > 0 {
		return nil
	}
	return &Rule{Tenant: r.Tenant, Route: r.Route, PathType: PathPrefix, Path: "/", First: true}
}

// Subset returns n of the targets, chosen by rendezvous hashing with the given key. Removing a
// target changes only the subsets that contain it. Subset reorders its argument.
func Subset(targets []Target, key string, n int) []Target {
	if len(targets) <= n {
		return targets
	}
	seed := hashString(fnvOffset, key)
	slices.SortFunc(targets, func(a, b Target) int { return cmp.Compare(hashAddr(seed, a.Address), hashAddr(seed, b.Address)) })
	return targets[:n]
}

// Empty reports whether the Snapshot has nothing to serve or report.
func (s *Snapshot) Empty() bool {
	return len(s.Frontends)+len(s.HTTPFrontends)+len(s.Routes)+len(s.Problems)+len(s.Rejected) == 0
}
