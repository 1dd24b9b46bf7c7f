package contract

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Spec holds the spec fields that all provider kinds share.
type Spec struct {
	// endpoint is the host and port that clients use. The LoadBalancer's spec.endpoint takes
	// precedence and is copied here before the load balancer is created. If neither is set, the
	// provider chooses an endpoint and records it here.
	// +optional
	// +nullable
	Endpoint *clusterv1.Endpoint `json:"endpoint,omitempty"`
	// address is the IP address that the load balancer must listen on. The manager sets it at creation
	// if the class has addressPools, and releases it when this object is gone. Do not change it.
	// +optional
	// +kubebuilder:validation:MaxLength=45
	Address string `json:"address,omitempty"`
	// id identifies the external load balancer. Set it to adopt an existing load balancer, which is
	// retained when this object is deleted. Otherwise the provider sets it after creation.
	// +optional
	// +kubebuilder:validation:MaxLength=512
	ID string `json:"id,omitempty"`
	// credentialRef refers to the credentials for managing the load balancer. It defaults to the
	// credentials of the Cluster's infrastructure object if the provider supports that kind, and to
	// the provider's own credentials otherwise.
	// +optional
	CredentialRef *CredentialReference `json:"credentialRef,omitempty"`
}

// CredentialReference refers to a Secret in the same namespace or to a provider-specific identity
// object.
type CredentialReference struct {
	// +optional
	// +kubebuilder:validation:MaxLength=253
	APIGroup string `json:"apiGroup,omitempty"`
	// +kubebuilder:default=Secret
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind,omitempty"`
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// Status holds the status fields that all provider kinds share.
type Status struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// endpoint is the host and port that the external load balancer listens on. If spec.endpoint is a
	// DNS name, it should resolve to this host.
	// +optional
	Endpoint *clusterv1.Endpoint `json:"endpoint,omitempty"`
	// targetKind is the kind and API group of the targets, such as Machine.cluster.x-k8s.io.
	// +optional
	// +kubebuilder:validation:MaxLength=317
	TargetKind string `json:"targetKind,omitempty"`
	// targetSelector is the LoadBalancer's label selector in string form.
	// +optional
	// +kubebuilder:validation:MaxLength=4096
	TargetSelector string `json:"targetSelector,omitempty"`
	// targets lists the state of each target, including former targets that are still draining.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +listType=atomic
	Targets []clusterv1.TargetStatus `json:"targets,omitempty"`
	// activeTargets lists the names of the targets that receive new connections.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	ActiveTargets []string `json:"activeTargets,omitempty"`
	// observed lists the TargetGroup generations that this status reflects. Check it before
	// concluding from status.targets that a target has been removed.
	// +optional
	Observed *Observed `json:"observed,omitempty"`
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Observed identifies the objects that the provider last reconciled.
type Observed struct {
	// targetGroups lists the selected TargetGroups.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +listType=map
	// +listMapKey=name
	TargetGroups []ObservedTargetGroup `json:"targetGroups,omitempty"`
}

// ObservedTargetGroup identifies the last reconciled generation of a TargetGroup in the same
// namespace.
type ObservedTargetGroup struct {
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// +kubebuilder:validation:MaxLength=64
	UID string `json:"uid"`
	// +kubebuilder:validation:Minimum=0
	Generation int64 `json:"generation"`
}
