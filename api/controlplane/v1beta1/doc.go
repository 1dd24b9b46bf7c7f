// Package v1beta1 contains Fairlead's types in the controlplane.cluster.x-k8s.io group.
// ExternalControlPlane implements the Cluster API v1beta2 contract for an externally managed
// control plane.
//
// +kubebuilder:object:generate=true
// +groupName=controlplane.cluster.x-k8s.io
package v1beta1
