// Package management computes how the agent mirrors LoadBalancers with Machine targets from a
// Cluster API management cluster to a remote hub. The targetsync controller generates TargetGroups
// in the management cluster, and the agent mirrors those too.
//
//	management cluster                          Tenant namespace in the hub
//	LoadBalancer ────────── NewDesired ───────▶ LoadBalancer <name>-<hash>
//	TargetGroup ─────────── DesiredTargets ───▶ TargetGroup <name>-<hash>-machines-<n>
//	LoadBalancer.status ◀── Status ──────────── LoadBalancer.status
//	targetsync ◀─────────── Observe ─────────── TargetGroup.status
//
// A Machine's deletion hook is released based on the TargetGroup status in the hub, which tenants
// cannot write. That status is trusted only if it is current and the hub's entry matches the local
// one. A replacement hub is not trusted until its proxies serve the LoadBalancer.
//
// The functions perform no I/O and do not modify their arguments.
package management
