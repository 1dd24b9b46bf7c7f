package v1alpha1

// ErrorPages replaces some responses with those of another backend. That backend gets a GET request for
// "/", with the headers X-Code, X-Format and X-Original-URI, and chooses the status.
type ErrorPages struct {
	// backend is the name of an entry in spec.backends.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Backend string `json:"backend"`
	// statusCodes lists the statuses to replace.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:Minimum=300
	// +kubebuilder:validation:items:Maximum=599
	// +listType=atomic
	StatusCodes []int32 `json:"statusCodes"`
	// proxyErrorsOnly keeps the responses of the rule's backends, and replaces only the proxy's own, such as
	// the one after a failed connection.
	// +optional
	ProxyErrorsOnly bool `json:"proxyErrorsOnly,omitempty"`

	// includeRefusals also replaces the responses of the rule's access restrictions and limits. The backend
	// for the pages then gets requests from clients that the rule refuses.
	// +optional
	IncludeRefusals bool `json:"includeRefusals,omitempty"`
	// setHeaders replaces headers of the request for the page.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	SetHeaders []Header `json:"setHeaders,omitempty"`
}
