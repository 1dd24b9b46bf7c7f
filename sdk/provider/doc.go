// Package provider is the SDK for integrating Fairlead with external load balancers, such as a
// cloud service or an appliance. A provider consists of a custom resource that embeds the types of
// package contract (the provider object) and an implementation of [Provider].
//
// [Setup] adds a controller that drives the Provider. The controller:
//   - creates the load balancer at the host and port that the user specified, if any;
//   - drains targets, and reports them as removed only after Describe confirms it;
//   - removes targets that were added outside Fairlead, once it knows all desired targets;
//   - never deletes a load balancer that it did not create;
//   - makes no changes while an object is paused, or during "clusterctl move";
//   - retries errors with exponential backoff, unless they are [Terminal];
//   - keeps reconciling other objects if a Provider method panics or hangs.
//
// The controller watches LoadBalancers, LoadBalancerClasses, TargetGroups, Tenants and Clusters. It
// writes only provider objects and Events. Package providertest has the conformance suite for providers.
package provider
