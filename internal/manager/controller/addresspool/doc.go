// Package addresspool passes AddressPools to the allocator and writes their status: address counts,
// overlapping ranges and blocked releases. Counts are written at most once a second.
//
// A pool that is being deleted allocates no new addresses, and keeps its finalizer until all of its
// addresses are released.
//
// Start at Reconciler.Observe for the path to the allocator, and at Reconciler.Reconcile for the status.
package addresspool
