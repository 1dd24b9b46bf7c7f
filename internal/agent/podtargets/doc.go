// Package podtargets converts the EndpointSlices of a Service to TargetGroups of Pods, for Services,
// Ingresses and Gateways alike.
//
// TargetType chooses between Pods and node ports. VerifyEndpoints removes the addresses that the
// Service may not publish, Resolve converts the rest to targets, and Groups plans the writes.
package podtargets
