package api

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// FooLoadBalancerTemplate is a template that a LoadBalancerClass uses to create FooLoadBalancers.
//
// +kubebuilder:object:root=true
// +kubebuilder:storageversion
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta1=v1beta1"
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:resource:path=fooloadbalancertemplates,shortName=foolbt,categories=cluster-api
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type FooLoadBalancerTemplate struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec FooLoadBalancerTemplateSpec `json:"spec"`
}

// FooLoadBalancerTemplateSpec holds the template.
type FooLoadBalancerTemplateSpec struct {
	Template FooLoadBalancerTemplateResource `json:"template"`
}

// FooLoadBalancerTemplateResource describes the FooLoadBalancer to create. Omit spec.endpoint and
// spec.id, which are unique to each load balancer.
type FooLoadBalancerTemplateResource struct {
	// +optional
	Metadata TemplateMeta `json:"metadata,omitempty"`
	// +optional
	Spec FooLoadBalancerSpec `json:"spec,omitempty"`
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

// FooLoadBalancerTemplateList is a list of FooLoadBalancerTemplates.
//
// +kubebuilder:object:root=true
type FooLoadBalancerTemplateList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []FooLoadBalancerTemplate `json:"items"`
}
