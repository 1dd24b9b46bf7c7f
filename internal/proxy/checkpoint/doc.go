// Package checkpoint persists the objects that a proxy serves, so that it can restart while the hub
// is unreachable.
//
// The checkpoint is a log of checksummed batches. A second file lists the failing health checks. A
// third, the marker, is preallocated so that a hub restore can be recorded even on a full disk.
package checkpoint
