package api

import (
	"fairlead.dev/fairlead/sdk/contract"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// GroupVersion is the API group and version of the kinds in this package.
var GroupVersion = schema.GroupVersion{Group: "infrastructure.cluster.x-k8s.io", Version: "v1beta1"}

// AddToScheme adds the kinds of this package to a scheme.
func AddToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion,
		&HAProxyLoadBalancer{}, &HAProxyLoadBalancerList{},
		&HAProxyLoadBalancerTemplate{}, &HAProxyLoadBalancerTemplateList{},
	)
	metav1.AddToGroupVersion(s, GroupVersion)
	return nil
}

// HAProxyLoadBalancerSpec selects the HAProxy hosts. A Secret in credentialRef needs the keys ca.crt,
// tls.crt and tls.key.
//
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.id) || self.url == oldSelf.url || has(oldSelf.additionalURLs) && self.url in oldSelf.additionalURLs",message="url cannot change once the load balancer exists, except to one of additionalURLs, because the previous host would keep serving it"
type HAProxyLoadBalancerSpec struct {
	contract.Spec `json:",inline"`
	// url is where "fairlead-haproxy host" listens on the HAProxy host, such as
	// https://haproxy.example.com:5557.
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:Pattern=`^https://[^/\s]+$`
	URL string `json:"url"`
	// additionalURLs lists more hosts that run the same load balancer. Use keepalived or routing to
	// move its address between them. A host that is removed from the list keeps its configuration.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=7
	// +kubebuilder:validation:items:MaxLength=512
	// +kubebuilder:validation:items:Pattern=`^https://[^/\s]+$`
	AdditionalURLs []string `json:"additionalURLs,omitempty"`
}

// HAProxyLoadBalancerStatus is the observed state of a HAProxyLoadBalancer.
type HAProxyLoadBalancerStatus struct {
	contract.Status `json:",inline"`
}

// HAProxyLoadBalancer is a load balancer on one or more HAProxy hosts.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta1=v1beta1"
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:resource:path=haproxyloadbalancers,shortName=haproxylb,categories=cluster-api
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Host",type=string,JSONPath=`.spec.endpoint.host`
// +kubebuilder:printcolumn:name="Port",type=integer,JSONPath=`.spec.endpoint.port`
// +kubebuilder:printcolumn:name="Active",type=string,JSONPath=`.status.activeTargets`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Degraded")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type HAProxyLoadBalancer struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec HAProxyLoadBalancerSpec `json:"spec"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status HAProxyLoadBalancerStatus `json:"status,omitempty"`
}

// Contract implements provider.Object.
func (h *HAProxyLoadBalancer) Contract() (*contract.Spec, *contract.Status) {
	return &h.Spec.Spec, &h.Status.Status
}

// HAProxyLoadBalancerList is a list of HAProxyLoadBalancers.
//
// +kubebuilder:object:root=true
type HAProxyLoadBalancerList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []HAProxyLoadBalancer `json:"items"`
}
