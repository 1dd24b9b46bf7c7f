// Package targetgroup aggregates the proxies' reports into the status of each TargetGroup, at most
// once a second. The status lists only the targets that are not active:
//
//	waiting    The target has no address or exceeds the quota.
//	adding     A live proxy has not health checked it yet.
//	unhealthy  It fails the health check on a live proxy.
//	draining   A proxy has not confirmed its removal.
//	drained    All proxies have confirmed its removal.
//
// In a TargetGroup generated from Machines or Nodes, a target is active as soon as one live proxy
// has applied the target's latest change and finds it healthy. This matches the LoadBalancer's
// status. If the LoadBalancer uses a backend other than the proxies, only the LoadBalancer's status
// reports when a target is drained.
//
// Start at Reconciler.Reconcile, and at targetStatus for the state of one target.
package targetgroup
