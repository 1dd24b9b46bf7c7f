// Package allocator persists the decisions of package ipam as Address objects and keeps ipam's
// in-memory index in sync with them.
//
// The Address objects are the source of truth. [Allocator.Allocate] first reserves an address in
// memory, so that concurrent calls choose different addresses, and then creates or updates the
// object. If the write conflicts, it drops the reservation, reads the object and decides again.
//
// Requests that cannot be satisfied wait in memory until an address is freed or the pools change.
// They are retried oldest first under one lock, so a new request never overtakes them.
package allocator
