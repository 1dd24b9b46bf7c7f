// Package machines computes the TargetGroups of a LoadBalancer whose targets are Cluster API
// Machines or hub Nodes. It applies the rules of package targetstate and performs no I/O.
//
//	Machines, Nodes ─ Read ─┐              ┌─▶ TargetGroups
//	TargetGroups, proxies ──┼─▶ NewPlan ───┼─▶ Machine and Node annotations
//	Cluster, LoadBalancer ──┘              └─▶ LoadBalancer.status.targets
//
// A target that appears in neither Plan.Targets nor Plan.Groups has been fully removed. While the
// Cluster is paused, the plan keeps all TargetGroup entries, even those without a Machine.
package machines
