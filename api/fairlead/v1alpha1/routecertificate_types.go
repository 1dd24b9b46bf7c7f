package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// RouteCertificate holds a copy of a tenant's TLS or password Secret. It is a separate kind so that proxies need
// no permission to list the hub's Secrets. Protect it like a Secret.
//
// +kubebuilder:object:root=true
// +kubebuilder:storageversion
// +kubebuilder:resource:path=routecertificates
// +kubebuilder:printcolumn:name="Origin",type=string,JSONPath=`.metadata.annotations.fairlead\.dev/origin`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type RouteCertificate struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec RouteCertificateSpec `json:"spec"`
}

// RouteCertificateSpec is either a certificate chain and its private key, or a password file.
type RouteCertificateSpec struct {
	// certificate is the chain in PEM format, starting with the server's certificate.
	// +optional
	// +kubebuilder:validation:MaxLength=49152
	Certificate string `json:"certificate,omitempty"`
	// privateKey is the key in PEM format.
	// +optional
	// +kubebuilder:validation:MaxLength=12288
	PrivateKey string `json:"privateKey,omitempty"`
	// passwords has a line USER:HASH for each user of a rule's basicAuth, as htpasswd writes them.
	// +optional
	// +kubebuilder:validation:MaxLength=49152
	Passwords string `json:"passwords,omitempty"`
}

// RouteCertificateList is a list of RouteCertificates.
//
// +kubebuilder:object:root=true
type RouteCertificateList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []RouteCertificate `json:"items"`
}
