// Package checkpoint persists the objects that a proxy serves, so that it can restart while the hub is
// unreachable.
//
// The checkpoint is a log of checksummed batches. Next to it are a preallocated marker, which records
// a hub change even if the disk is full, and the list of failing health checks.
package checkpoint
