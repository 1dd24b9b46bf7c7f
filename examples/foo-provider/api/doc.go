// Package api defines the FooLoadBalancer and FooLoadBalancerTemplate API types.
//
// +kubebuilder:object:generate=true
// +groupName=infrastructure.cluster.x-k8s.io
// +versionName=v1beta1
package api
