// Package targetsync keeps a LoadBalancer's TargetGroups in sync with the Cluster API Machines or
// hub Nodes that it selects. Packages internal/model/capi/machines and internal/model/targetstate compute
// the plan. If cached data shows that a change is needed, the reconciler plans again with uncached
// reads, so that a stale cache never removes a target. It then writes, in order:
//
//   - new deletion hooks on Machines
//   - the TargetGroups <lb>-targets-<n>
//   - hook removals and state annotations
//   - the LoadBalancer's status
//
// This order is safe if the process stops at any point: at worst, a Machine that gets no traffic
// has a hook. All writes use optimistic locking. A failure for one Machine does not block the
// others. The time that a Machine has waited for removal is kept in memory and resets on restart.
//
// A finalizer keeps a LoadBalancer until its hooks are removed. If the finalizer is removed by
// hand, the remaining hooks are found through the Machines' annotations and cleaned up.
//
// Nodes are handled like Machines but have no hooks and no Cluster. They are only watched once a
// LoadBalancer selects them. When a LoadBalancer switches between the two kinds, it keeps its
// TargetGroups, and the old targets are drained before their hooks are removed.
//
// Start at Reconciler.Reconcile. snapshot.go reads the inputs, and write.go applies the plan.
package targetsync
