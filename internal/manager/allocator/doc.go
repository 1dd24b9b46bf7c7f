// Package allocator gives LoadBalancers their addresses, and ensures that concurrent reconciles and
// restarts of the manager never allocate an address twice. Package ipam chooses the addresses. This package
// persists those decisions as Address objects, and keeps ipam's in-memory index in sync with them.
//
// The Address objects are the source of truth. [Allocator.Allocate] first records an allocation in memory,
// so that concurrent calls choose different addresses, and then creates or updates the object. If the write
// conflicts, it discards the allocation, reads the object and decides again.
//
// Requests that cannot be satisfied, called waiters, stay in memory until an address is freed or the pools
// change. They are retried oldest first under one lock, so a new request never overtakes them.
//
// Start reading at [Allocator.Allocate] in allocate.go. observe.go handles watch events for Addresses, and
// adopt.go and freeze.go handle the recovery of the hub.
package allocator
