package v1alpha1

import (
	"slices"

	fairleadv1 "fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Kind is the value of spec.parameters.kind in an IngressClass.
const Kind = "IngressClassParameters"

// IngressClassParameters holds the settings for all Ingresses of the IngressClasses that name it in
// spec.parameters. Each IngressClass has an address of its own. Create it in the tenant cluster.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:path=ingressclassparameters,scope=Cluster
// +kubebuilder:metadata:annotations="helm.sh/resource-policy=keep"
// +kubebuilder:printcolumn:name="Class",type=string,JSONPath=`.spec.loadBalancerClass`
// +kubebuilder:printcolumn:name="Accepted",type=string,JSONPath=`.status.conditions[?(@.type=="Accepted")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Accepted")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type IngressClassParameters struct {
	metav1.TypeMeta `json:",inline"`
	// +optional
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec holds the settings.
	Spec IngressClassParametersSpec `json:"spec"`
	// status says whether the settings are valid.
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status IngressClassParametersStatus `json:"status,omitzero"`
}

// IngressClassParametersList is a list of IngressClassParameters.
//
// +kubebuilder:object:root=true
type IngressClassParametersList struct {
	metav1.TypeMeta `json:",inline"`
	// +optional
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []IngressClassParameters `json:"items"`
}

// IngressClassParametersSpec holds the settings of a class of Ingresses.
type IngressClassParametersSpec struct {
	// namespaces lists the namespaces whose Ingresses can use the class. By default, all can.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=1024
	// +kubebuilder:validation:items:MaxLength=63
	Namespaces []string `json:"namespaces,omitempty"`
	// locks lists the settings that no Ingress can weaken. An Ingress that tries answers with status 503.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=3
	Locks []Lock `json:"locks,omitempty"`

	// loadBalancerClass is the LoadBalancerClass in the hub. The default is that of the cluster.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	LoadBalancerClass string `json:"loadBalancerClass,omitempty"`
	// internal selects the cluster's internal LoadBalancerClass, unless loadBalancerClass is set. If the
	// cluster has none, the Ingresses are not served.
	// +optional
	Internal bool `json:"internal,omitempty"`
	// addresses requests IP addresses, at most one of each family.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=2
	// +kubebuilder:validation:items:MaxLength=45
	Addresses []string `json:"addresses,omitempty"`
	// addressPool is the AddressPool from which the addresses are allocated.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	AddressPool string `json:"addressPool,omitempty"`
	// sourceRanges lists the CIDRs that may connect to the address, like loadBalancerSourceRanges of a
	// Service. An Ingress cannot widen it.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=49
	SourceRanges []string `json:"sourceRanges,omitempty"`

	// defaultCertificate is the TLS Secret for the hosts that have no certificate of their own.
	// +optional
	DefaultCertificate *SecretReference `json:"defaultCertificate,omitempty"`
	// clientCASecrets lists the Secrets, as NAMESPACE/NAME, that the Ingresses of all namespaces can name in
	// the annotation auth-tls-secret. Only ca.crt and ca.crl are used.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=317
	// +kubebuilder:validation:items:Pattern=`^[a-z0-9-]+/[a-z0-9.-]+$`
	ClientCASecrets []string `json:"clientCASecrets,omitempty"`
	// defaultBackend answers the requests that no rule matches, and serves the error pages of
	// Ingresses that name no Service for them.
	// +optional
	DefaultBackend *ServiceReference `json:"defaultBackend,omitempty"`
	// tls restricts the TLS versions and ciphers for clients.
	// +optional
	TLS *fairleadv1.TLSPolicy `json:"tls,omitempty"`

	// defaultAnnotations apply to each Ingress that does not set them. The keys are complete annotation
	// names. An Ingress that sets auth-url, or sets enable-global-auth to false, gets none of the defaults
	// for external authentication. A snippet applies in addition to that of an Ingress.
	// +optional
	// +kubebuilder:validation:MaxProperties=128
	DefaultAnnotations map[string]string `json:"defaultAnnotations,omitempty"`
	// noAuthPaths lists path prefixes, which match whole segments. An Ingress path within one skips the
	// password and the authenticator in defaultAnnotations, but not those of its Ingress.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=256
	// +kubebuilder:validation:items:Pattern=`^/`
	NoAuthPaths []string `json:"noAuthPaths,omitempty"`
	// noRedirectPaths lists path prefixes, which match whole segments. An Ingress path within one is not
	// redirected to HTTPS.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=256
	// +kubebuilder:validation:items:Pattern=`^/`
	NoRedirectPaths []string `json:"noRedirectPaths,omitempty"`
	// headers changes the headers of all requests and responses.
	// +optional
	Headers *Headers `json:"headers,omitempty"`
	// block lists the requests that get status 403, whatever the annotations of an Ingress say.
	// +optional
	Block *Block `json:"block,omitempty"`
	// compression enables the compression of responses.
	// +optional
	Compression *fairleadv1.Compression `json:"compression,omitempty"`
}

// HasLock reports whether spec.locks lists lock.
func (s *IngressClassParametersSpec) HasLock(lock Lock) bool { return slices.Contains(s.Locks, lock) }

// AllowsNamespace reports whether the Ingresses of a namespace can use the class.
func (s *IngressClassParametersSpec) AllowsNamespace(namespace string) bool {
	return len(s.Namespaces) == 0 || slices.Contains(s.Namespaces, namespace)
}

// Lock names a setting of a class that its Ingresses cannot weaken.
//
// +kubebuilder:validation:Enum=Authenticator;AllowList;MinTLSVersion
type Lock string

const (
	// LockAuthenticator makes all requests outside noAuthPaths pass the default auth-url.
	LockAuthenticator Lock = "Authenticator"
	// LockAllowList lets an Ingress only narrow the default allowlist-source-range.
	LockAllowList Lock = "AllowList"
	// LockMinTLSVersion forbids ssl-passthrough, with which a backend would choose the TLS version.
	LockMinTLSVersion Lock = "MinTLSVersion"
)

// SecretReference names a Secret in the tenant cluster.
type SecretReference struct {
	// namespace is the namespace of the Secret.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`
	// name is the name of the Secret.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// ServiceReference names a Service in the tenant cluster. Its first port is used.
type ServiceReference struct {
	// namespace is the namespace of the Service.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`
	// name is the name of the Service.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name"`
}

// Headers holds header changes. Values can use the same nginx variables as annotations.
type Headers struct {
	// request maps the names of request headers to their values. An empty value removes the header.
	// +optional
	// +kubebuilder:validation:MaxProperties=32
	Request map[string]string `json:"request,omitempty"`
	// response maps the names of response headers to their values. An empty value removes the header.
	// +optional
	// +kubebuilder:validation:MaxProperties=32
	Response map[string]string `json:"response,omitempty"`
}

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

// IngressClassParametersStatus says whether the settings are valid.
type IngressClassParametersStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// conditions holds the condition Accepted.
	// +optional
	// +listType=map
	// +listMapKey=type
	// +kubebuilder:validation:MaxItems=8
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}
