// Package agent syncs a tenant cluster with that tenant's namespace in the hub:
//
//	tenant cluster              hub namespace
//	Service ──────────────────▶ LoadBalancer
//	Service status, events ◀─── LoadBalancer status
//	Nodes, EndpointSlices ────▶ TargetGroups
//	UID of kube-system ───────▶ Lease fairlead-agent
//
// In a Cluster API management cluster, it also copies LoadBalancers that target Machines to the hub.
//
// Each package under source provides a syncer.Source, and newSources lists them. This package sets
// up their caches and controllers, and tracks the identity of the hub. The agent minimizes writes:
//   - Publishing a Service takes four writes: finalizer, LoadBalancer, status and event.
//   - A Node change takes one write, regardless of the number of Services.
//   - During a burst, LoadBalancers are written before Services are updated.
//   - A stale cache does not cause a repeated write.
//   - A problem that affects all Services is reported in one cluster-wide event.
//   - A Service gets an event only when its condition changes, so a restart repeats none.
//
// While an API server is unreachable, the agent retries writes at least every five seconds. Watches
// resume where they stopped.
package agent
