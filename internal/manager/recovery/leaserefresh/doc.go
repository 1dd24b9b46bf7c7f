// Package leaserefresh speeds up manager startup by annotating Proxies to request an immediate
// Lease renewal.
//
// The objects that a manager lists at startup may come from a backup, so it trusts a proxy's status
// only after it has seen a renewal. Without the request, it would wait for the next regular one.
package leaserefresh
