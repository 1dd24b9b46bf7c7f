package lb

import "net/netip"

// InternalHeaderPrefix starts the headers in which a data plane keeps notes about a request.
// Authenticators can neither see nor set them.
const InternalHeaderPrefix = "x-fairlead-"

// BasicAuth requires a user name and password.
type BasicAuth struct {
	// Realm has no quotes or backslashes.
	Realm string
	// Credentials is the name of one of the tenant's password files.
	Credentials string
}

// ExternalAuth asks a server whether to allow a request. See v1alpha1.ExternalAuth.
type ExternalAuth struct {
	// Forward selects the rules of Gateway API instead of those of ingress-nginx.
	Forward bool
	// GRPC selects Envoy's authorization protocol. Backend is then set.
	GRPC bool `json:",omitempty"`
	// Backend is zero if the authenticator is behind one of the tenant's own rules.
	Backend    BackendID
	Host, Path Template
	Method     string
	// AllowedHeaders and ResponseHeaders hold names in lower case.
	AllowedHeaders, ResponseHeaders []string
	SetHeaders                      []Header
	SignInURL                       Template
	// MaxBodyBytes is 0 if the authenticator gets no body.
	MaxBodyBytes int `json:",omitempty"`
}

// ClientLimits limits each client address. A limit of 0 does not apply. See v1alpha1.ClientLimits.
type ClientLimits struct {
	RequestsPerSecond, RequestsPerMinute int
	// BurstMultiplier is positive.
	BurstMultiplier    int
	ConcurrentRequests int
	Exempt             []netip.Prefix
}
