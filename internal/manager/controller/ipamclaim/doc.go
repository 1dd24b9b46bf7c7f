// Package ipamclaim gets the addresses of AddressPools with spec.ipam through Cluster API's IPAM
// contract. It creates an IPAddressClaim for each address that a LoadBalancer waits for, and passes
// the answers to the allocator, which gives them to the oldest requests.
//
// A claim belongs to its pool, not to a LoadBalancer. It is deleted only when its address has no
// Address object, so it outlasts the proxies' confirmation and the quarantine. Claims have no owner
// reference, because the garbage collector could otherwise delete them while they are in use.
//
// Start at Reconciler.Reconcile, and at makePlan for the decisions.
package ipamclaim
