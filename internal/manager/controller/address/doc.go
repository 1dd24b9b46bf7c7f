// Package address reconciles Addresses.
//
// It deletes a Releasing Address once every proxy has stopped serving it and the pool's quarantine
// has passed. The allocator can then give the address to the oldest waiting LoadBalancer.
//
// An allocated Address whose LoadBalancer is missing is orphaned. The controller retains it for a
// day, in case the LoadBalancer is recreated, and then releases it.
//
// Start at Reconciler.Reconcile, which calls release or reconcileOrphan.
package address
