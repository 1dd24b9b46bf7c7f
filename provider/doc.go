// Package provider is the SDK for integrating Fairlead with external load balancers, such as a
// cloud service or an appliance. A provider consists of a custom resource that embeds the types of
// package contract (the provider object) and an implementation of [Provider].
//
// [Setup] adds a controller that drives the Provider. The controller:
//   - creates the load balancer only after any user-specified endpoint has reached the provider
//     object;
//   - drains targets, and reports them as removed only after Describe confirms it;
//   - removes targets that were added directly at the provider;
//   - never deletes an adopted load balancer;
//   - makes no changes while an object is paused or being moved to another hub;
//   - keeps unknown targets while the list of desired targets is incomplete;
//   - retries errors with exponential backoff, unless they are [Terminal];
//   - confines a panicking or hanging call to the affected object.
//
// The controller reads LoadBalancers, TargetGroups, Tenants and Clusters. It writes only provider
// objects and Events. Package providertest has the conformance suite for providers.
package provider
