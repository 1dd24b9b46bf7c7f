// Package ipam decides which IP addresses and ports a LoadBalancer gets.
//
// [Allocations] is an in-memory index of the AddressPools and Address objects. Given a [Request],
// it returns a [Decision] that lists the Address objects to keep, create, update or release, or
// explains why the LoadBalancer must wait. The caller applies each decision to the index before
// writing it to the API server, so that the next decision sees it.
//
// The package does no I/O and never reads the clock. Decisions depend only on the contents of the
// index, not on the order in which entries were added.
//
// Start with [Allocations.Decide] in decide.go.
package ipam
