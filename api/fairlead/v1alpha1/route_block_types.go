package v1alpha1

// Block selects requests to refuse. A pattern is a whole header value, compared without regard to case,
// or a regular expression that follows "~", or "~*" to ignore case.
type Block struct {
	// sourceRanges lists the IP addresses or CIDRs of clients.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=49
	SourceRanges []string `json:"sourceRanges,omitempty"`
	// userAgents lists patterns for the User-Agent header.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=256
	UserAgents []string `json:"userAgents,omitempty"`
	// referers lists patterns for the Referer header.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=256
	Referers []string `json:"referers,omitempty"`
}
