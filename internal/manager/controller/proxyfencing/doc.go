// Package proxyfencing sets spec.fenced on an unreachable Proxy whose Cluster API Machine or
// Node was deleted, so that the manager stops waiting for it.
//
// A Machine can also be missing because the hub was restored from a backup. A proxy is therefore
// fenced only if all of the following are true:
//   - This manager has seen its Lease, and the Lease has expired.
//   - The API server confirms that the Machine or Node does not exist.
//   - Another proxy in its pool is live and has not detected a hub restore.
//   - No proxy in its pool still serves a configuration from before a hub restore.
//   - No AddressPool that its pool serves has spec.restoring set.
//
// It removes its own fence when the proxy runs on a Node with the same name again.
//
// Start at Reconciler.Reconcile.
package proxyfencing
