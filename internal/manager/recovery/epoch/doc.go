// Package epoch coordinates agents and proxies after the hub was restored or replaced. The epoch is
// a counter of these restores.
//
// When proxies detect a restore, the controller raises status.hubEpoch on every Tenant. Each agent
// then rewrites its objects in the hub and records the epoch in its Lease. The controller copies
// the Lease's epoch to status.agentEpoch, which tells the proxies that the Tenant's objects are
// current again.
//
// Each agent has a deadline, by default one day after the latest restore, which is stored in the
// Tenant's fairlead.dev/retain-until annotation. If the agent does not respond by then, the
// controller advances agentEpoch anyway.
//
// Start reading at [Reconciler.Reconcile].
package epoch
