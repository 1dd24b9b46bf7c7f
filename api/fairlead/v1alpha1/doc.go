// Package v1alpha1 contains the types in the fairlead.dev group: TargetGroup, LoadBalancerClass,
// AddressPool, Address, Tenant, Proxy and ProxyReport.
//
// +kubebuilder:object:generate=true
// +groupName=fairlead.dev
package v1alpha1
