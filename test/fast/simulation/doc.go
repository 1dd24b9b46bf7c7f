// Package simulation tests the protocol between managers, proxies and agents in one process, on a
// fake clock. A seed determines a schedule: a reproducible sequence of actions and faults. The
// simulation checks invariants after every step.
//
// Managers run the production allocator, proxy tracker, reconcilers and leader checks. Proxies run
// the production reconcile, recovery and reporting code through a proxy.Stepper. The
// API server, leader election, agents, Cluster API, the human operator, and each proxy's data plane,
// health checks and disk are simulated.
//
// # Faults
//
// Watches lag and break, requests time out or arrive late, processes crash, and managers stall
// between their leadership check and a write. Without HubChanges, one schedule in eight may also
// start two proxies with the same name.
//
// Options.HubChanges restores the hub from backups or replaces it with an empty one, sometimes
// before the previous recovery is complete. Managers may keep their caches, but one that cannot
// detect a restore is restarted, as an operator would do.
//
// Options.Machines adds a Cluster whose Machines the operator creates, deletes, disables, pauses,
// deselects and strips of their hooks. After a hub replacement, most Machines are recreated with new
// UIDs. Options.Checks adds health checks, server failures and remediation.
//
// # Invariants
//
// For addresses and proxies:
//
//   - When a LoadBalancer becomes Programmed, every live proxy serves it, except for ports that have
//     an error in its status.
//   - An Address is not deleted while a proxy serves it or has open connections on it.
//   - A port never has two owners, and is not allocated while a proxy serves it for another
//     namespace.
//   - A drained target has no open connections and gets no new ones.
//   - A frontend that is Programmed and still desired survives a hub restore, even across proxy
//     restarts.
//   - A proxy acknowledges only resource versions that it received from the current hub. After a hub
//     restore, it updates its status before it renews its Lease.
//   - A manager does not start a write while another is the leader, and does not update or delete an
//     Address without a resource version precondition.
//
// For Machines:
//
//   - A removed or disabled Machine has no connections. Once deleted and removed, it never serves
//     again.
//   - The manager removes a hook early only if maxWait has passed, the LoadBalancer or Cluster is
//     being deleted, or the Machine is dead.
//   - A Machine that gets traffic has the configured hook, unless that was removed early or manually.
//   - A Machine is not drained for an in-place update unless another Machine can serve.
//   - The last active Machine is not drained in the first half of maxWait while its replacement starts.
//   - Targets are kept while all Machines of their LoadBalancer are missing.
//   - A manager writes neither Machines nor their TargetGroups while it knows that a proxy is
//     recovering from a hub restore.
//   - An unhealthy Machine gets new connections only if all are unhealthy and the LoadBalancer fails
//     open.
//   - A Machine's state does not contradict the health that all live proxies report.
//
// After faults stop, the system must converge: all proxies resync, every LoadBalancer is Programmed
// or waits for an address in use, releases and deletions complete, stale hooks are removed, every
// Machine has the expected state, and only Leases are written.
//
// # Exemptions
//
// The checks allow the following by design:
//
//   - Until it resyncs after a hub restore, a proxy may serve an address that is unallocated, or that
//     the backup allocates to another LoadBalancer.
//   - The manager need not wait for a proxy that it has not observed yet.
//   - A proxy may apply removals that it received from the previous hub, and may drop the frontends
//     of a namespace that is terminating in the backup.
//   - A Machine restored from a backup that predates its hook has none until the manager adds it.
//   - A port may move between LoadBalancers of one namespace immediately.
//   - Connections on a shared address may outlive their LoadBalancer. With the builtin data plane,
//     existing UDP flows keep their target after the port is allocated to another tenant.
//   - Ports that are allocated after a LoadBalancer became Programmed are not checked.
//   - The traffic of two proxies with the same name is not checked.
//
// The known safety gaps are listed in docs/concepts/reliability.md under "Rare combinations of faults".
// The simulation avoids or tolerates them in World.portReleasedUnseen, World.resolveClaimConflict,
// World.exemptInterruptedRecovery, backup.undetectableBy, host.missingFromCheckpoint,
// host.servesDeletedGroup, manager.cannotDetectRestore, change.mixed, change.exempt and plane.exempt.
// A host that is powered off during a hub replacement is not exempt, so a rare seed can fail for that
// reason. An agent that stays disconnected is not simulated.
//
// # Injected bugs
//
// The tests inject each Bug and require a violation. The following rules have no Bug, because
// breaking them caused no violation in 120 to 500 schedules:
//
//   - A proxy's Lease identifies the Proxy status update to which its resource versions apply.
//   - If the response to a ProxyReport write is lost, the next Proxy status accounts for that write.
//   - An agent verifies its objects with uncached reads before it confirms a resync.
//   - A proxy reads the hub's identity before it registers.
//   - A manager uses uncached reads before it allocates or releases an address.
//   - A manager does not treat a Lease as renewed just because it appears in a list response.
//   - A manager exits if resource versions in its caches decrease.
//   - A proxy confirms no changes in a namespace while it cannot report the objects that it
//     rejected there.
package simulation
