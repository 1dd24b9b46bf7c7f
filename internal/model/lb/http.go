package lb

import (
	"cmp"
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

// BackendID identifies a Backend. It is comparable.
type BackendID struct {
	Tenant TenantID
	Pool   PoolID
}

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

// Backend describes how to send HTTP requests to a Pool.
type Backend struct {
	// HTTP2 selects HTTP/2 with prior knowledge. TLS encrypts.
	HTTP2, TLS bool
	// Verify is nil if any certificate is accepted. Otherwise, TLS is true.
	Verify *BackendTLS
	// ServerName is sent in the handshake unless Verify has its own. It can be empty.
	ServerName string
	// NodePort is true if the targets forward each connection to a Pod of their choice.
	NodePort       bool
	ConnectTimeout time.Duration
	// RoundRobin sends requests to the endpoints in turn. Otherwise, a data plane that can prefers those with
	// few requests in progress.
	RoundRobin bool
	// SlowStart is the time over which a new endpoint's share grows to a full one, or 0.
	SlowStart time.Duration
	// Affinity and RuleRetries are true if a rule with an Affinity or a Retry uses the backend.
	Affinity, RuleRetries bool
	// Hashed is true if that Affinity has a HashKey. It overrides RoundRobin and SlowStart.
	Hashed bool
	// HTTP1Upgrades is true if a rule with that field uses the backend.
	HTTP1Upgrades bool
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
	// Hostname is like VirtualHost.Name. A wildcard has the depth AnyLabels.
	Hostname string
}

// RouteListener owns the hostnames of a port that match it more closely than any other.
type RouteListener struct {
	ListenerID
	// Route is the name of the Route that declares the listener.
	Route string
	// Certificates holds names of the tenant's certificates.
	Certificates []string
	// Passthrough forwards connections instead of requests. It decrypts them if there are Certificates.
	Passthrough bool
	// ClientCABundle, if set, holds the valid PEM certificates against which clients are verified.
	ClientCABundle         string
	AllowUnverifiedClients bool
	// TLS is complete and valid.
	TLS TLSPolicy
}

// VirtualHost is one Route's part of the configuration of a hostname.
type VirtualHost struct {
	// Listener is zero if the host applies to all ports without a RouteListener.
	Listener ListenerID
	// Name is a hostname in lower case, a wildcard such as *.example.com, or "" for all other
	// hostnames. Depth applies to a wildcard.
	Name  string
	Depth WildcardDepth
	// AliasOf, if set, is the Name of the host whose rules this one repeats. See alias.go.
	AliasOf *string
	// Inherited is true if the source of another Route has asked for the Name. See HostVariant.
	Inherited bool `json:",omitempty"`
	// PathsAreExpressions asks for ExpressionPaths on the host and on its original, in all Routes.
	PathsAreExpressions bool `json:",omitempty"`
	// Rejected is true if the host's source is not served. It may then only add restrictions to other Routes.
	Rejected bool `json:",omitempty"`
	// Block can be nil. It does not apply to Passthrough.
	Block *Block
	// Owner divides the hosts of a tenant. A host inherits only from wildcards with the same Owner.
	Owner string
	// Certificate is the name of one of the tenant's certificates, or "".
	Certificate string
	// CertificateIsFallback prefers any other certificate of the tenant that the host has or inherits.
	CertificateIsFallback bool
	// HSTS is the Strict-Transport-Security header of HTTPS responses, or "". Data planes may ignore it.
	HSTS string
	// TLS, unless it is zero, replaces that of the Route.
	TLS TLSPolicy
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
	// Unlisted, if set, has a fallback certificate and a last resort for the host without a name. Many Routes
	// repeat it, so it gives them no share in that host.
	Unlisted *VirtualHost
	// Reserved lists hostnames of other tenants that the Route's wildcards must not match.
	Reserved []string
	// Unserved holds the denials of the hosts that are not delegated to the tenant. They apply to aliases.
	Unserved []VirtualHost
	// DefaultCertificate says which of the Hosts can use the hub's default certificate.
	DefaultCertificate DefaultCertificateScope
	// TLS is the policy of the class, or with OverridesTLS the Route's own. The first Route that overrides
	// it decides for all of the tenant's hosts without a listener.
	TLS          TLSPolicy
	OverridesTLS bool
	// Backends describes the Pools that the Route uses. They are in its tenant's Snapshot.
	Backends map[PoolID]Backend
	// PasswordVersions holds the version that the Route expects of each password file, by name. It may lack some.
	PasswordVersions map[string]string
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
