package v1alpha1

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// BackendProtocol is the protocol between a proxy and a backend. With HTTPS and HTTP2TLS, the proxy
// verifies the backend's certificate only if the backend has tls.
//
// +kubebuilder:validation:Enum=HTTP;HTTPS;HTTP2;HTTP2TLS
type BackendProtocol string

const (
	BackendHTTP     BackendProtocol = "HTTP"
	BackendHTTPS    BackendProtocol = "HTTPS"
	BackendHTTP2    BackendProtocol = "HTTP2"
	BackendHTTP2TLS BackendProtocol = "HTTP2TLS"
)

// BackendTLS encrypts the connections to a backend and verifies its certificate.
type BackendTLS struct {
	// serverName is sent in the handshake (SNI).
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ServerName string `json:"serverName"`
	// caBundle holds the trusted CA certificates in PEM format.
	// +kubebuilder:validation:MaxLength=65536
	CABundle string `json:"caBundle"`
	// subjectAltNames lists DNS names and URIs, of which the certificate must have one. Defaults to
	// serverName.
	// +optional
	// +kubebuilder:validation:MaxItems=5
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	SubjectAltNames []string `json:"subjectAltNames,omitempty"`
	// clientCertificate is the name of a RouteCertificate in the same namespace that the proxy presents.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	ClientCertificate string `json:"clientCertificate,omitempty"`
}

// RouteBackend is a port on a set of targets.
type RouteBackend struct {
	// name identifies the backend within the Route.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// selector selects TargetGroups in the same namespace by label.
	// +kubebuilder:validation:MinProperties=1
	// +kubebuilder:validation:MaxProperties=8
	Selector map[string]string `json:"selector"`
	// port is the port on the targets.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port"`
	// ipFamily selects the targets' addresses. Defaults to IPv4.
	// +optional
	IPFamily clusterv1.IPFamily `json:"ipFamily,omitempty"`
	// protocol defaults to HTTP, which is HTTP/1.1. gRPC needs HTTP2 or HTTP2TLS.
	// +optional
	Protocol BackendProtocol `json:"protocol,omitempty"`
	// +optional
	TLS *BackendTLS `json:"tls,omitempty"`
	// serverName is sent in the handshake (SNI) with HTTPS and HTTP2TLS, unless tls is set.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9.-]+$`
	ServerName string `json:"serverName,omitempty"`
	// nodePort is true if the targets forward to Pods. A connection is then tied to one Pod, so proxies
	// reuse it for at most two seconds. Each proxy uses six of the targets.
	// +optional
	NodePort bool `json:"nodePort,omitempty"`
	// skipProbes stops the proxies' test connections to port. Health checks of other ports continue.
	// +optional
	SkipProbes bool `json:"skipProbes,omitempty"`
	// connectTimeout limits the time to connect to a target. Defaults to 5s.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('10ms') && duration(self) <= duration('10m')",message="connectTimeout must be a duration between 10ms and 10m, such as 5s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	ConnectTimeout *metav1.Duration `json:"connectTimeout,omitempty"`
	// balancing says how a proxy chooses a target for each request. It has no effect with nodePort, or on a rule
	// whose affinity has a hashKey.
	// +optional
	Balancing *Balancing `json:"balancing,omitempty"`
}

// BalancingAlgorithm is a way to choose a target for a request.
// +kubebuilder:validation:Enum=LeastRequest;RoundRobin
type BalancingAlgorithm string

const (
	// BalancingLeastRequest takes the one of two random targets that has fewer requests in progress.
	BalancingLeastRequest BalancingAlgorithm = "LeastRequest"
	// BalancingRoundRobin takes the targets in turn, however busy they are.
	BalancingRoundRobin BalancingAlgorithm = "RoundRobin"
)

// Balancing says how requests are divided among Pods. With any setting, Envoy briefly ejects a Pod whose
// connections keep failing.
type Balancing struct {
	// algorithm defaults to LeastRequest, which avoids slow Pods. HTTP data planes other than Envoy always use
	// RoundRobin.
	// +optional
	Algorithm BalancingAlgorithm `json:"algorithm,omitempty"`
	// slowStart is the time over which a new Pod's share of the requests grows from a tenth to a full one.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1s') && duration(self) <= duration('30m')",message="slowStart must be a duration between 1s and 30m, such as 60s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	SlowStart *metav1.Duration `json:"slowStart,omitempty"`
}
