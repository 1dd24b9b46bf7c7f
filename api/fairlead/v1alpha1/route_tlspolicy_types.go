package v1alpha1

// TLSVersion is a version of the TLS protocol.
//
// +kubebuilder:validation:Enum="1.0";"1.1";"1.2";"1.3"
type TLSVersion string

// TLSPolicy selects the TLS versions and algorithms that clients can use.
type TLSPolicy struct {
	// minVersion is the oldest version. The default is 1.2.
	// +optional
	MinVersion TLSVersion `json:"minVersion,omitempty"`
	// maxVersion is the newest version. The default is 1.3.
	// +optional
	MaxVersion TLSVersion `json:"maxVersion,omitempty"`
	// cipherSuites lists the cipher suites for TLS 1.2 and older by their OpenSSL names, in order of preference.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=64
	CipherSuites []string `json:"cipherSuites,omitempty"`
	// curves lists the groups for the key exchange, such as X25519 or P-256, in order of preference.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=32
	Curves []string `json:"curves,omitempty"`
}
