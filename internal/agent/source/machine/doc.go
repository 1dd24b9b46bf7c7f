// Package machine supports Cluster API management clusters that are not the hub. It copies their
// LoadBalancers that target Machines, and the TargetGroups, to the hub, and copies the status back.
//
//	management cluster                          Tenant namespace in the hub
//	LoadBalancer ────────── NewDesired ───────▶ LoadBalancer <name>-<hash>
//	TargetGroup ─────────── DesiredTargets ───▶ TargetGroup <name>-<hash>-machines-<n>
//	LoadBalancer.status ◀── Status ──────────── LoadBalancer.status
//	targetsync ◀─────────── Observe ─────────── TargetGroup.status
//
// A Machine's deletion is blocked until the hub reports it as drained. That report only counts if
// the hub's TargetGroup is up to date. If the hub was replaced, its reports only count once its
// proxies serve the LoadBalancer.
//
// The functions in the drawing perform no I/O and do not modify their arguments. Start reading at
// adapter.Desired, which connects the first three to the sync loop. hub.go serves the Machine controllers.
package machine
