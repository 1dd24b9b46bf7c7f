// Package checkpoint persists the objects that a proxy serves, so that it can restart while the hub is
// unreachable.
//
// The checkpoint file is a log of changes, written in checksummed batches. A second file lists the failing
// health checks. A third file, the marker, records that the hub was restored from a backup. It is
// preallocated so that it can be written even if the disk is full.
//
// Start reading at Writer.Write and Read in checkpoint.go.
package checkpoint
