// Package api defines the HAProxyLoadBalancer and HAProxyLoadBalancerTemplate API types.
//
// +kubebuilder:object:generate=true
// +groupName=infrastructure.cluster.x-k8s.io
// +versionName=v1beta1
package api
