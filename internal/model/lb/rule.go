package lb

import (
	"net/http"
	"net/netip"
	"slices"
	"time"
)

// DefaultRequestIdleTimeout applies to a Rule without an IdleTimeout.
const DefaultRequestIdleTimeout = time.Hour

// Rule selects HTTP requests and says what to do with them. Its strings come from tenants. They are
// printable ASCII, but can contain any character that is special in a configuration language.
//
// A new field needs a row in featureTable, so that the data planes that ignore it refuse the rule.
type Rule struct {
	// Tenant and Route identify the Route that the rule belongs to.
	Tenant TenantID
	Route  string

	Match

	// Sources lists the allowed clients, in both IP families. Others get status 403. If it is empty,
	// all are allowed.
	Sources []netip.Prefix
	// DeniedSources lists clients that get status 403 in any case.
	DeniedSources []netip.Prefix
	BasicAuth     *BasicAuth
	ExternalAuth  *ExternalAuth
	// SatisfyAny allows a request that passes one of Sources, BasicAuth and ExternalAuth, instead of all.
	SatisfyAny   bool
	ClientLimits *ClientLimits
	// ClientAuth applies to the whole host. Data planes read Host.ClientAuth instead.
	ClientAuth *ClientAuth
	// RedirectToHTTPS answers with status 308 and the same URL with the scheme https and no port.
	RedirectToHTTPS bool

	// At most one of Backend, Split, Redirect and Response is set. With none, requests get status 503. A
	// Share of Split without a Backend gets status 500.
	Backend  BackendID
	Split    []Share
	Redirect *Redirect
	Response *Response
	Affinity *Affinity
	// HTTP1Upgrades forwards upgrades with HTTP/1.1, even to HTTP/2 backends. Few of those implement RFC 8441.
	// It also keeps upgrades from counting toward the ejection of an endpoint.
	HTTP1Upgrades bool
	// Retry, if set, replaces the data plane's own retries.
	Retry *Retry
	// Mirrors get copies of Weight requests in a million.
	Mirrors []Share
	// MirrorHostname, if set, replaces the Host header of those copies.
	MirrorHostname string
	ErrorPages     *ErrorPages

	RequestHeaders, ResponseHeaders HeaderChanges
	ResponseRewrites                []ResponseRewrite
	Compression                     Compression
	// RewritePath, if set, replaces the whole path. With PathRegex, $1 to $9 stand for groups.
	RewritePath string
	// RewritePrefix, if set, replaces the matched part of a PathPrefix. It excludes RewritePath.
	RewritePrefix   string
	RewriteHostname string

	// Timeout, unless it is 0, limits the time from the end of a request to the end of its response.
	Timeout time.Duration
	// IdleTimeout ends a request or WebSocket after this time without data.
	IdleTimeout time.Duration
	// MaxBodyBytes, unless it is 0, rejects larger requests with status 413.
	MaxBodyBytes int64

	// BufferBody gives a body of unknown length a Content-Length. It implies CanBuffer(MaxBodyBytes). Data planes
	// may ignore it.
	BufferBody bool
	// GRPCWeb translates gRPC-Web calls to gRPC. Data planes may ignore it.
	GRPCWeb bool `json:",omitempty"`

	CORS *CORS
}

// RankBeforeExact is the lowest Match.Rank that wins over exact paths. No path is that long.
const RankBeforeExact = 4096

// Match selects the requests of a Rule, and sets its position among the rules of a host.
type Match struct {
	PathType PathType
	Path     string
	// RedirectToSlash is true if the path was written with a final slash, which a PathPrefix has lost. A request
	// without it gets status 301, unless another rule has that path. Data planes may ignore it.
	RedirectToSlash bool
	// Method is empty for all methods.
	Method         string
	Headers, Query []HeaderMatch
	// Percent, unless it is 0, makes the rule match only this share of the requests.
	Percent int

	// Rank orders the paths. The highest comes first, but exact paths precede all ranks below RankBeforeExact.
	Rank int

	// TieBreaker orders the paths with the same Rank. The text that sorts last comes first.
	TieBreaker string
	// Style is nil if the match does not depend on the PathStyle of its host.
	Style *StyleChange `json:",omitempty"`
	// WrittenAs is the type that an expression had as a path, if that matters. See leaveToExactPaths.
	WrittenAs PathType `json:",omitempty"`
	// YieldsToRestrictions is true for an exact path that does not precede restricted expressions with a higher rank.
	YieldsToRestrictions bool `json:",omitempty"`
	// Fallback is true for a default backend. Such a rule has the prefix "/", and comes last.
	Fallback bool
	// LastResort marks a rule that only replaces the proxy's own status 404. A host uses its first one.
	LastResort bool
	// First puts the rule before all others of its host.
	First bool
	// Canary is true if another rule has the same path and restrictions, so that this one can be omitted.
	Canary bool
	// ToMain marks a Canary whose requests belong to that other rule. In a Host, it has that rule's Route.
	ToMain bool
}

// MatchesAll reports whether every request for the host matches.
func (m *Match) MatchesAll() bool {
	return m.PathType == PathPrefix && m.Path == "/" && m.isUnconditional()
}

// isUnconditional reports whether every request for the path matches.
func (m *Match) isUnconditional() bool {
	return m.Method == "" && len(m.Headers) == 0 && len(m.Query) == 0 && m.Percent == 0
}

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

// CORS configures cross-origin requests.
type CORS struct {
	// An origin is "*", or has at most one "*", which stands for OriginDepth labels.
	AllowOrigins []string
	OriginDepth  WildcardDepth
	// These are header values.
	AllowMethods, AllowHeaders, ExposeHeaders string
	AllowCredentials                          bool
	MaxAge                                    time.Duration
	// AnswerAllPreflights keeps the preflight requests of other origins from the backend.
	AnswerAllPreflights bool

	// IngressStyle selects v1alpha1.CORSIngress.
	IngressStyle bool
}

// Header is an HTTP header. Name is in lower case.
type Header struct {
	Name, Value string
	// Template is true if Value is a valid Template.
	Template bool

	// SkipErrors leaves a response header out unless the status is a success or a redirect. It excludes Template.
	SkipErrors bool `json:",omitempty"`

	// Inherited is true if the source of another Route has asked for the header. See HostVariant.
	Inherited bool `json:",omitempty"`
}

// HeaderChanges removes, replaces and appends headers, in that order.
type HeaderChanges struct {
	Remove   []string
	Set, Add []Header
}

// Empty reports whether c changes nothing.
func (c HeaderChanges) Empty() bool { return len(c.Remove)+len(c.Set)+len(c.Add) == 0 }

// Replaced returns the names of the headers that c sets or removes.
func (c HeaderChanges) Replaced() []string {
	names := slices.Clone(c.Remove)
	for _, h := range c.Set {
		names = append(names, h.Name)
	}
	return names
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

// Response answers requests without a backend.
type Response struct {
	Status   int
	Location Template
	Body     string
}

// Affinity sends related requests to the same endpoint. Exactly one field is set.
type Affinity struct {
	Cookie *AffinityCookie
	// Header is the lower-case name of the header that records a client's endpoint.
	Header  string
	HashKey Template
}

// AffinityCookie is the cookie that records a client's endpoint. Its strings have no ";" or spaces.
type AffinityCookie struct {
	Name, Path, Domain, SameSite string
	// MaxAge is 0 for a session cookie.
	MaxAge time.Duration
	Secure bool
}

// Retry repeats a request after a connection error, or after one of Statuses.
type Retry struct {
	// Attempts does not count the first request.
	Attempts int
	Statuses []int
	// IdempotentOnly repeats a POST, PATCH or LOCK request only if the backend has not received it.
	IdempotentOnly bool
	// Backoff and AttemptTimeout are 0 if they are not set.
	Backoff, AttemptTimeout time.Duration
}

// Restricted reports whether r refuses some or all of its requests because of who sends them, or
// because it has no destination. Such a rule must never be omitted: a less specific rule would serve
// its requests to everyone.
func (r *Rule) Restricted() bool {
	return r.RefusesAll() || r.ClientAuth != nil || r.features(accessFeature) != 0
}

// RefusesAll reports whether r has no destination, or answers every request with an error.
func (r *Rule) RefusesAll() bool {
	if r.Response != nil {
		return r.Response.Status >= http.StatusBadRequest
	}
	forwards := r.Backend != BackendID{} || slices.ContainsFunc(r.Split, func(s Share) bool { return s.Backend != BackendID{} })
	return !forwards && r.Redirect == nil
}

// Destinations returns the backends that r forwards requests to, without its mirrors.
func (r *Rule) Destinations() (backends []BackendID) {
	if r.Backend != (BackendID{}) {
		backends = append(backends, r.Backend)
	}
	for _, share := range r.Split {
		if share.Backend != (BackendID{}) {
			backends = append(backends, share.Backend)
		}
	}
	return backends
}

// Denied returns the replacement for a rule whose actions cannot be applied. It matches the same
// requests as r and refuses them. If r requires a client certificate, it also closes the host.
func (r *Rule) Denied() *Rule {
	denied := &Rule{Tenant: r.Tenant, Route: r.Route, Match: r.Match}
	if r.ClientAuth.RequiresCertificate() {
		denied.ClientAuth = &ClientAuth{}
	}
	return denied
}

// Unmatchable returns the replacement for a rule whose match cannot be evaluated, or nil if the rule
// can be omitted. The replacement for a restricted rule refuses all requests for the host.
func (r *Rule) Unmatchable() *Rule {
	if r.Canary || !r.Restricted() {
		return nil
	}
	return DenyHost(r.Tenant, r.Route)
}

// DenyHost returns a rule that comes first and refuses all requests.
func DenyHost(tenant TenantID, route string) *Rule {
	return &Rule{Tenant: tenant, Route: route, Match: Match{PathType: PathPrefix, Path: "/", First: true}}
}

// RefusesHost reports whether rules include a result of DenyHost.
func RefusesHost(rules []*Rule) bool {
	return slices.ContainsFunc(rules, func(r *Rule) bool { return r.First && r.Path == "/" && r.RefusesAll() })
}
