package controlplane

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// GroupVersion is the API group and version of the kinds in this package.
var GroupVersion = schema.GroupVersion{Group: "controlplane.cluster.x-k8s.io", Version: "v1beta1"}

// AddToScheme adds the kinds of this package to a scheme.
func AddToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion, &FKSControlPlane{}, &FKSControlPlaneList{}, &FKSControlPlaneTemplate{}, &FKSControlPlaneTemplateList{})
	metav1.AddToGroupVersion(s, GroupVersion)
	return nil
}

// EndpointFrom selects the source of the control plane endpoint.
//
// +kubebuilder:validation:Enum=Service;Cluster
type EndpointFrom string

const (
	// FromService means that the Foo Kubernetes Service creates the endpoint.
	FromService EndpointFrom = "Service"
	// FromCluster means that the endpoint must be set on the Cluster before the control plane is
	// created.
	FromCluster EndpointFrom = "Cluster"
)

// FKSControlPlaneSpec is the desired state of an FKSControlPlane.
type FKSControlPlaneSpec struct {
	// version is the Kubernetes version, such as v1.37.0.
	// +kubebuilder:validation:Pattern=`^v[0-9]{1,4}\.[0-9]{1,4}\.[0-9]{1,4}$`
	// +kubebuilder:validation:MaxLength=32
	Version string `json:"version"`
	// endpointFrom selects the source of the API server endpoint. With Service (the default), the Foo
	// Kubernetes Service creates the endpoint. With Cluster, the control plane uses the Cluster's
	// endpoint. This field is immutable.
	// +optional
	// +kubebuilder:default=Service
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="endpointFrom is immutable; create a new FKSControlPlane instead"
	EndpointFrom EndpointFrom `json:"endpointFrom,omitempty"`
	// address is the host and port that the control plane listens on. It defaults to the Cluster's
	// endpoint if endpointFrom is Cluster, and to an address allocated by the cloud otherwise.
	// +optional
	Address *clusterv1.Endpoint `json:"address,omitempty"`
	// id identifies the control plane in the cloud. The provider sets it after creation.
	// +optional
	// +kubebuilder:validation:MaxLength=128
	ID string `json:"id,omitempty"`
}

// FKSControlPlaneStatus is the observed state of an FKSControlPlane. It implements the Cluster API
// control plane contract.
type FKSControlPlaneStatus struct {
	// +optional
	Initialization *Initialization `json:"initialization,omitempty"`
	// initialized mirrors initialization.controlPlaneInitialized for Cluster API contracts before
	// v1beta2.
	// +optional
	Initialized bool `json:"initialized,omitempty"`
	// ready is true once provisioning is complete. Cluster API contracts before v1beta2 use it.
	// +optional
	Ready bool `json:"ready,omitempty"`
	// externalManagedControlPlane is always true, because the control plane has no Machines.
	// +optional
	ExternalManagedControlPlane bool `json:"externalManagedControlPlane,omitempty"`
	// version is the Kubernetes version that the control plane runs.
	// +optional
	// +kubebuilder:validation:MaxLength=256
	Version string `json:"version,omitempty"`
	// endpoint is the host and port that clients use to reach the control plane.
	// +optional
	Endpoint *clusterv1.Endpoint `json:"endpoint,omitempty"`
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Initialization reports the progress of initial provisioning.
type Initialization struct {
	// controlPlaneInitialized is true once the control plane has started. Cluster API requires it to
	// stay true; see the Available condition for the current state.
	ControlPlaneInitialized bool `json:"controlPlaneInitialized"`
}

// FKSControlPlane is a control plane that the Foo Kubernetes Service runs.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta1=v1beta1"
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:resource:path=fkscontrolplanes,shortName=fkscp,categories=cluster-api
// +kubebuilder:printcolumn:name="Cluster",type=string,JSONPath=`.metadata.labels['cluster\.x-k8s\.io/cluster-name']`
// +kubebuilder:printcolumn:name="Available",type=string,JSONPath=`.status.conditions[?(@.type=="Available")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Available")].reason`
// +kubebuilder:printcolumn:name="Host",type=string,JSONPath=`.status.endpoint.host`
// +kubebuilder:printcolumn:name="Version",type=string,JSONPath=`.status.version`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type FKSControlPlane struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec FKSControlPlaneSpec `json:"spec"`
	// +optional
	Status FKSControlPlaneStatus `json:"status,omitempty"`
}

// FKSControlPlaneList is a list of FKSControlPlanes.
//
// +kubebuilder:object:root=true
type FKSControlPlaneList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []FKSControlPlane `json:"items"`
}

// FKSControlPlaneTemplateSpec holds the template.
type FKSControlPlaneTemplateSpec struct {
	// +required
	Template FKSControlPlaneTemplateResource `json:"template"`
}

// FKSControlPlaneTemplateResource describes the FKSControlPlane to create.
type FKSControlPlaneTemplateResource struct {
	// +optional
	ObjectMeta *ObjectMeta `json:"metadata,omitempty"`
	// +optional
	Spec FKSControlPlaneTemplateResourceSpec `json:"spec,omitempty"`
}

// FKSControlPlaneTemplateResourceSpec is the templated part of an FKSControlPlane's spec. The
// version comes from the Cluster's topology.
type FKSControlPlaneTemplateResourceSpec struct {
	// endpointFrom selects the source of the control plane endpoint. It defaults to Service.
	// +optional
	EndpointFrom EndpointFrom `json:"endpointFrom,omitempty"`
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

// FKSControlPlaneTemplate is a template for FKSControlPlanes. A ClusterClass refers to it in
// spec.controlPlane.templateRef.
//
// +kubebuilder:object:root=true
// +kubebuilder:storageversion
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta1=v1beta1"
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:resource:path=fkscontrolplanetemplates,shortName=fkscpt,categories=cluster-api
type FKSControlPlaneTemplate struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec FKSControlPlaneTemplateSpec `json:"spec"`
}

// FKSControlPlaneTemplateList is a list of FKSControlPlaneTemplates.
//
// +kubebuilder:object:root=true
type FKSControlPlaneTemplateList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []FKSControlPlaneTemplate `json:"items"`
}

// Condition types and reasons of an FKSControlPlane.
const (
	// ConditionAvailable: the cloud reports that the control plane is running.
	ConditionAvailable = "Available"
	// ConditionPaused: reconciliation is paused for the object or its Cluster.
	ConditionPaused = "Paused"

	// ReasonAvailable: the control plane is running.
	ReasonAvailable = "Available"
	// ReasonWaitingForCluster: no Cluster owns the object; reference it in a Cluster's
	// spec.controlPlaneRef.
	ReasonWaitingForCluster = "WaitingForCluster"
	// ReasonWaitingForInfrastructure: the Cluster's infrastructure is not provisioned; wait, or check
	// the object in its spec.infrastructureRef.
	ReasonWaitingForInfrastructure = "WaitingForInfrastructure"
	// ReasonWaitingForEndpoint: the Cluster has no endpoint yet; create a ClusterEndpoint, or wait
	// for the infrastructure provider to create one.
	ReasonWaitingForEndpoint = "WaitingForEndpoint"
	// ReasonServiceFailed: a call to the cloud failed and will be retried; see the message for the
	// error.
	ReasonServiceFailed = "ServiceFailed"
	// ReasonPending: the control plane is still starting.
	ReasonPending = "Pending"
	// ReasonKubeconfigConflict: the Cluster's kubeconfig Secret is not owned by this control plane;
	// delete the Secret so that the provider can recreate it.
	ReasonKubeconfigConflict = "KubeconfigConflict"
	// ReasonEndpointNameConflict: the endpoint cannot be published because an unrelated
	// ClusterEndpoint has the same name; delete that ClusterEndpoint.
	ReasonEndpointNameConflict = "EndpointNameConflict"
	// ReasonDeleting: the control plane is being deleted.
	ReasonDeleting = "Deleting"
	// ReasonPaused and ReasonNotPaused are the reasons of the Paused condition.
	ReasonPaused    = "Paused"
	ReasonNotPaused = "NotPaused"
)
