package api

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// HAProxyLoadBalancerTemplate is a template that a LoadBalancerClass uses to create HAProxyLoadBalancers.
//
// +kubebuilder:object:root=true
// +kubebuilder:storageversion
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta1=v1beta1"
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:resource:path=haproxyloadbalancertemplates,shortName=haproxylbt,categories=cluster-api
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type HAProxyLoadBalancerTemplate struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec HAProxyLoadBalancerTemplateSpec `json:"spec"`
}

// HAProxyLoadBalancerTemplateSpec holds the template.
type HAProxyLoadBalancerTemplateSpec struct {
	Template HAProxyLoadBalancerTemplateResource `json:"template"`
}

// HAProxyLoadBalancerTemplateResource describes the HAProxyLoadBalancer to create. Omit
// spec.endpoint, spec.address and spec.id, which are unique to each load balancer.
type HAProxyLoadBalancerTemplateResource struct {
	// +optional
	Metadata TemplateMeta            `json:"metadata,omitempty"`
	Spec     HAProxyLoadBalancerSpec `json:"spec"`
}

// TemplateMeta holds the labels and annotations for objects created from a template.
type TemplateMeta struct {
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Labels map[string]string `json:"labels,omitempty"`
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Annotations map[string]string `json:"annotations,omitempty"`
}

// HAProxyLoadBalancerTemplateList is a list of HAProxyLoadBalancerTemplates.
//
// +kubebuilder:object:root=true
type HAProxyLoadBalancerTemplateList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []HAProxyLoadBalancerTemplate `json:"items"`
}
