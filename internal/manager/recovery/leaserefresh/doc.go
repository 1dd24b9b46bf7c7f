// Package leaserefresh speeds up manager startup by annotating Proxies to request an immediate
// Lease renewal.
//
// The objects that a manager lists at startup may come from a backup, so it trusts a proxy's status
// only after that proxy renews its Lease. Without the annotation, the manager would have to wait
// for the next periodic renewal.
//
// Start reading at [Reconciler.EnqueueUnverified].
package leaserefresh
