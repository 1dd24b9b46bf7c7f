// Package v1alpha1 contains the types in the ingress.fairlead.dev group. They extend the Ingress API, and
// their objects are in tenant clusters instead of the hub.
//
// +kubebuilder:object:generate=true
// +groupName=ingress.fairlead.dev
package v1alpha1
