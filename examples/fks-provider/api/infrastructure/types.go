package infrastructure

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// GroupVersion is the API group and version of the kinds in this package.
var GroupVersion = schema.GroupVersion{Group: "infrastructure.cluster.x-k8s.io", Version: "v1beta1"}

// AddToScheme adds the kinds of this package to a scheme.
func AddToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion, &FKSCluster{}, &FKSClusterList{}, &FKSClusterTemplate{}, &FKSClusterTemplateList{})
	metav1.AddToGroupVersion(s, GroupVersion)
	return nil
}

// FKSClusterSpec lists the infrastructure to create in addition to the control plane. It has no
// controlPlaneEndpoint field, because the endpoint is published as a ClusterEndpoint.
//
// +kubebuilder:validation:XValidation:rule="(!has(oldSelf.bastion) || has(self.bastion)) && (!has(oldSelf.endpoint) || has(self.endpoint))",message="bastion and endpoint cannot be removed once set; create a new FKSCluster instead"
type FKSClusterSpec struct {
	// bastion, if set, requests a bastion host for access to Machines.
	// +optional
	Bastion *Resource `json:"bastion,omitempty"`
	// endpoint, if set, requests an endpoint for a control plane whose spec.endpointFrom is Cluster.
	// By default the control plane creates its own endpoint.
	// +optional
	Endpoint *Resource `json:"endpoint,omitempty"`
}

// Resource requests a cloud infrastructure resource.
type Resource struct {
	// id identifies the resource in the cloud. The provider sets it after creation.
	// +optional
	// +kubebuilder:validation:MaxLength=128
	ID string `json:"id,omitempty"`
}

// FKSClusterStatus is the observed state of an FKSCluster. It implements the Cluster API
// InfraCluster contract.
type FKSClusterStatus struct {
	// +optional
	Initialization *Initialization `json:"initialization,omitempty"`
	// ready mirrors initialization.provisioned for Cluster API contracts before v1beta2.
	// +optional
	Ready bool `json:"ready,omitempty"`
	// bastion is the address of the bastion host.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	Bastion string `json:"bastion,omitempty"`
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Initialization reports the progress of initial provisioning.
type Initialization struct {
	// provisioned is true once all requested resources have been created. Cluster API requires it to
	// stay true; see the Ready condition for the current state.
	Provisioned bool `json:"provisioned"`
}

// FKSCluster is the infrastructure that a Cluster needs in addition to its managed control plane.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta1=v1beta1"
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:resource:path=fksclusters,shortName=fksc,categories=cluster-api
// +kubebuilder:printcolumn:name="Cluster",type=string,JSONPath=`.metadata.labels['cluster\.x-k8s\.io/cluster-name']`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type FKSCluster struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +optional
	Spec FKSClusterSpec `json:"spec,omitempty"`
	// +optional
	Status FKSClusterStatus `json:"status,omitempty"`
}

// FKSClusterList is a list of FKSClusters.
//
// +kubebuilder:object:root=true
type FKSClusterList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []FKSCluster `json:"items"`
}

// FKSClusterTemplateSpec holds the template.
type FKSClusterTemplateSpec struct {
	// +required
	Template FKSClusterTemplateResource `json:"template"`
}

// FKSClusterTemplateResource describes the FKSCluster to create.
type FKSClusterTemplateResource struct {
	// +optional
	ObjectMeta *ObjectMeta `json:"metadata,omitempty"`
	// +optional
	Spec FKSClusterSpec `json:"spec,omitempty"`
}

// ObjectMeta holds the labels and annotations for objects created from a template.
type ObjectMeta struct {
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Labels map[string]string `json:"labels,omitempty"`
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Annotations map[string]string `json:"annotations,omitempty"`
}

// FKSClusterTemplate is a template for FKSClusters. A ClusterClass refers to it in
// spec.infrastructure.templateRef.
//
// +kubebuilder:object:root=true
// +kubebuilder:storageversion
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta1=v1beta1"
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:resource:path=fksclustertemplates,shortName=fksct,categories=cluster-api
type FKSClusterTemplate struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec FKSClusterTemplateSpec `json:"spec"`
}

// FKSClusterTemplateList is a list of FKSClusterTemplates.
//
// +kubebuilder:object:root=true
type FKSClusterTemplateList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []FKSClusterTemplate `json:"items"`
}

// Condition types and reasons of an FKSCluster.
const (
	// ConditionReady: all requested resources exist.
	ConditionReady = "Ready"
	// ConditionPaused: reconciliation is paused for the object or its Cluster.
	ConditionPaused = "Paused"

	// ReasonReady: all requested resources exist.
	ReasonReady = "Ready"
	// ReasonWaitingForCluster: no Cluster owns the object; reference it in a Cluster's
	// spec.infrastructureRef.
	ReasonWaitingForCluster = "WaitingForCluster"
	// ReasonCloudFailed: a call to the cloud failed and will be retried; see the message for the
	// error.
	ReasonCloudFailed = "CloudFailed"
	// ReasonEndpointNameConflict: the endpoint cannot be published because an unrelated
	// ClusterEndpoint has the same name; delete that ClusterEndpoint.
	ReasonEndpointNameConflict = "EndpointNameConflict"
	// ReasonDeleting: the cloud resources are being deleted.
	ReasonDeleting = "Deleting"
	// ReasonPaused and ReasonNotPaused are the reasons of the Paused condition.
	ReasonPaused    = "Paused"
	ReasonNotPaused = "NotPaused"
)
