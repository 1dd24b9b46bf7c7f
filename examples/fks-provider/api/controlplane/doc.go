// Package controlplane defines the FKSControlPlane and FKSControlPlaneTemplate API types.
//
// +kubebuilder:object:generate=true
// +groupName=controlplane.cluster.x-k8s.io
// +versionName=v1beta1
package controlplane
