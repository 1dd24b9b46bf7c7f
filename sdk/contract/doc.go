// Package contract defines the fields and conditions that all provider kinds share, following the
// Cluster API load balancer proposal. A provider kind is a custom resource in
// infrastructure.cluster.x-k8s.io that represents one external load balancer. It embeds Spec and
// Status inline and may add its own fields.
//
// +kubebuilder:object:generate=true
package contract
