package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// Template is text with variables that describe the request. "$$" stands for a dollar sign. The variables
// are ${scheme}, ${host}, ${port}, ${method}, ${path}, ${uri} (the path and query),
// ${query}, ${client} (its address), ${user} (of basicAuth), ${header.NAME}, ${cookie.NAME} and
// ${param.NAME}. The last two work only in externalAuth and affinity. In externalAuth, a variable with the
// prefix "escaped.", such as ${escaped.uri}, is percent-encoded.
type Template string

// Response answers requests without a backend.
type Response struct {
	// statusCode is the HTTP status.
	// +kubebuilder:validation:Minimum=200
	// +kubebuilder:validation:Maximum=599
	StatusCode int32 `json:"statusCode"`
	// location is a template for the Location header.
	// +optional
	// +kubebuilder:validation:MaxLength=2048
	Location Template `json:"location,omitempty"`

	// body is sent as it is. Its Content-Type is text/plain, unless the rule sets that header.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Body string `json:"body,omitempty"`
}

// Affinity sends related requests to the same target. Set exactly one field. The rule's backends must
// not have nodePort, because a node chooses a Pod for each connection.
type Affinity struct {
	// cookie keeps a client on its target for as long as that target is eligible.
	// +optional
	Cookie *AffinityCookie `json:"cookie,omitempty"`
	// header names a response header that records the target. A request that repeats it reaches that target
	// for as long as it is eligible.
	// +optional
	// +kubebuilder:validation:MaxLength=128
	Header string `json:"header,omitempty"`
	// hashKey is a template. Requests with the same value reach the same target, on every proxy. A change of
	// the targets moves few values.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	HashKey Template `json:"hashKey,omitempty"`
}

// AffinityCookie is the cookie that records a client's target. It has the attribute HttpOnly.
type AffinityCookie struct {
	// name is the name of the cookie.
	// +kubebuilder:validation:Pattern=`^[\w.-]+$`
	// +kubebuilder:validation:MaxLength=128
	Name string `json:"name"`
	// path defaults to "/".
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Path string `json:"path,omitempty"`
	// domain defaults to the request's host.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Domain string `json:"domain,omitempty"`
	// maxAgeSeconds is the lifetime of the cookie. By default, it ends with the browser session.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MaxAgeSeconds int32 `json:"maxAgeSeconds,omitempty"`
	// sameSite is the attribute of that name.
	// +optional
	// +kubebuilder:validation:Enum=None;Lax;Strict
	SameSite string `json:"sameSite,omitempty"`
	// secure makes browsers send the cookie only over HTTPS. On a port with mode HTTPS and without
	// listeners, the cookie always has this attribute.
	// +optional
	Secure bool `json:"secure,omitempty"`
}

// Retry repeats a request after a connection error, or after one of the listed statuses.
type Retry struct {
	// attempts is the number of retries, not counting the first request.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=10
	Attempts int32 `json:"attempts"`
	// statusCodes lists the statuses that cause a retry.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:Minimum=400
	// +kubebuilder:validation:items:Maximum=599
	// +listType=atomic
	StatusCodes []int32 `json:"statusCodes,omitempty"`
	// idempotentOnly repeats a POST, PATCH or LOCK request only if the backend has not received it.
	// +optional
	IdempotentOnly bool `json:"idempotentOnly,omitempty"`
	// backoff is the base of the random, exponential delay before a retry. Defaults to 25ms.
	// +optional
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:Pattern=`^([0-9]{1,5}(\.[0-9]{1,9})?(h|m|s|ms)){1,4}$`
	Backoff *metav1.Duration `json:"backoff,omitempty"`
	// attemptTimeout limits the time until the response to each attempt starts.
	// +optional
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:Pattern=`^([0-9]{1,5}(\.[0-9]{1,9})?(h|m|s|ms)){1,4}$`
	AttemptTimeout *metav1.Duration `json:"attemptTimeout,omitempty"`
}

// ResponseRewrite replaces a part of a backend's response headers. from and to are templates that can use
// only the variables scheme, host and header.host. While a proxy restarts, responses pass unchanged.
type ResponseRewrite struct {
	// target is Location for the start of that header, CookiePath for the start of a cookie's path, or
	// CookieDomain for a cookie's whole domain, regardless of case and of a leading dot.
	// +kubebuilder:validation:Enum=Location;CookiePath;CookieDomain
	Target string `json:"target"`
	// from is the text to replace.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=512
	From Template `json:"from"`
	// to is the replacement.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=512
	To Template `json:"to"`
}
