package v1beta1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// UnmanagedClusterTemplateSpec holds the template for UnmanagedClusters.
type UnmanagedClusterTemplateSpec struct {
	// +required
	Template UnmanagedClusterTemplateResource `json:"template"`
}

// UnmanagedClusterTemplateResource describes the UnmanagedCluster to create.
type UnmanagedClusterTemplateResource struct {
	// +optional
	ObjectMeta *ObjectMeta `json:"metadata,omitempty"`
	// +optional
	Spec UnmanagedClusterSpec `json:"spec,omitempty"`
}

// ObjectMeta is the metadata of objects created from a template.
type ObjectMeta struct {
	// labels are added to the generated objects.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Labels map[string]string `json:"labels,omitempty"`
	// annotations are added to the generated objects.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Annotations map[string]string `json:"annotations,omitempty"`
}

// UnmanagedClusterTemplate is a placeholder for the required spec.infrastructure.templateRef of a
// ClusterClass whose clusters need no infrastructure.
//
// +kubebuilder:object:root=true
// +kubebuilder:storageversion
// +kubebuilder:resource:path=unmanagedclustertemplates,shortName=umct,categories=fairlead;cluster-api
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type UnmanagedClusterTemplate struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec UnmanagedClusterTemplateSpec `json:"spec"`
}

// UnmanagedClusterTemplateList is a list of UnmanagedClusterTemplates.
//
// +kubebuilder:object:root=true
type UnmanagedClusterTemplateList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []UnmanagedClusterTemplate `json:"items"`
}
