// Package v1beta1 contains Fairlead's types in the cluster.x-k8s.io group: LoadBalancer, from the
// Cluster API load balancer proposal, and ClusterEndpoint, from the flexible managed endpoints
// proposal. LoadBalancer is also served as v1alpha4, the proposal's version, with the same schema.
//
// +kubebuilder:object:generate=true
// +groupName=cluster.x-k8s.io
package v1beta1
