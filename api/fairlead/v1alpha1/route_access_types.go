package v1alpha1

// BasicAuth requires a user name and password (RFC 7617). Other requests get status 401.
type BasicAuth struct {
	// realm is shown by browsers when they ask for the password.
	// +optional
	// +kubebuilder:validation:MaxLength=256
	Realm string `json:"realm,omitempty"`
	// credentials is the name of a RouteCertificate with passwords in the same namespace. Requests get
	// status 503 while it is missing.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Credentials string `json:"credentials"`
	// credentialsVersion is any text that changes with the passwords. The Route's conditions wait until the proxies
	// have a RouteCertificate with this value, or a higher number, in its annotation fairlead.dev/credentials-version.
	// Agents use the Secret's resource version, followed by @ and the cluster's ID. A file with another ID is not awaited.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	CredentialsVersion string `json:"credentialsVersion,omitempty"`
}

// ExternalAuthStyle selects how a proxy asks an authenticator, and how it treats a denial.
//
// +kubebuilder:validation:Enum=Subrequest;Forward;GRPC
type ExternalAuthStyle string

const (
	// ExternalAuthSubrequest is the rule of ingress-nginx. The authenticator gets the client's headers, and
	// the request's URL and method in X-Original-URL and X-Original-Method. A status from 200 to 299 allows
	// the request. The client gets the statuses 401 and 403, and status 500 for any other.
	ExternalAuthSubrequest ExternalAuthStyle = "Subrequest"
	// ExternalAuthForward is the rule of Gateway API. The authenticator gets the request's method, Host,
	// Authorization and allowedHeaders, and its path after the given one. Status 200 allows the request.
	// The client gets any other response.
	ExternalAuthForward ExternalAuthStyle = "Forward"
	// ExternalAuthGRPC calls Envoy's service envoy.service.auth.v3.Authorization, and needs a backend. The
	// authenticator's answer says which headers to change, or what to tell the client.
	ExternalAuthGRPC ExternalAuthStyle = "GRPC"
)

// ExternalAuth asks a server whether to allow each request. Requests are denied if it cannot be reached.
type ExternalAuth struct {
	// style defaults to Subrequest.
	// +optional
	Style ExternalAuthStyle `json:"style,omitempty"`
	// backend is the name of an entry in spec.backends. Without it, the authenticator is the backend of the
	// tenant's rule that serves host and path on the same LoadBalancer, which must not authenticate and must
	// allow the client. A host other than the request's must be listed without a wildcard.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Backend string `json:"backend,omitempty"`
	// host is a template for the Host header. Defaults to the request's. With backend, a host that is set
	// is also the TLS server name, unless the backend has its own.
	// +optional
	// +kubebuilder:validation:MaxLength=300
	Host Template `json:"host,omitempty"`
	// path is a template for the path and query.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Path Template `json:"path,omitempty"`
	// method applies to the style Subrequest. Defaults to GET.
	// +optional
	// +kubebuilder:validation:MaxLength=16
	// +kubebuilder:validation:Pattern=`^[A-Z]+$`
	Method string `json:"method,omitempty"`
	// allowedHeaders lists further request headers that the authenticator gets with the style Forward.
	// With the style GRPC, it gets only these, or all headers if the list is empty.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=256
	// +listType=atomic
	AllowedHeaders []string `json:"allowedHeaders,omitempty"`
	// setHeaders replaces headers of the request to the authenticator.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	SetHeaders []Header `json:"setHeaders,omitempty"`
	// responseHeaders lists the headers that are copied from the authenticator's response to the request for
	// the backend. The client's own values are always removed. With the style Forward, an empty list copies
	// all headers, except those that describe the response's body or that the proxy sets.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=256
	// +listType=atomic
	ResponseHeaders []string `json:"responseHeaders,omitempty"`
	// signInURL is a template. If it is set, clients get a redirect to it instead of status 401.
	// +optional
	// +kubebuilder:validation:MaxLength=2048
	SignInURL Template `json:"signInURL,omitempty"`
	// maxBodyBytes, if set, sends the request's body to the authenticator. Requests with a larger body get
	// status 413.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	MaxBodyBytes int32 `json:"maxBodyBytes,omitempty"`
}

// ClientLimits limits each client address, on each proxy. The rules of a Route that have the same limits
// share their counts. Requests over a limit get status 503.
type ClientLimits struct {
	// requestsPerSecond is the sustained rate.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000
	RequestsPerSecond int32 `json:"requestsPerSecond,omitempty"`
	// requestsPerMinute is a second sustained rate.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000
	RequestsPerMinute int32 `json:"requestsPerMinute,omitempty"`
	// burstMultiplier times a rate is the number of requests that a client can send at once. Defaults to 5.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000
	BurstMultiplier int32 `json:"burstMultiplier,omitempty"`
	// concurrentRequests limits the requests in progress, including WebSockets.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000
	ConcurrentRequests int32 `json:"concurrentRequests,omitempty"`
	// exemptRanges lists the CIDRs of the clients without limits.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=49
	// +listType=atomic
	ExemptRanges []string `json:"exemptRanges,omitempty"`
}
