// Package v1beta1 contains Fairlead's types in the infrastructure.cluster.x-k8s.io group.
// UnmanagedCluster and its template implement the Cluster API v1beta2 contract for clusters that
// need no infrastructure.
//
// +kubebuilder:object:generate=true
// +groupName=infrastructure.cluster.x-k8s.io
package v1beta1
