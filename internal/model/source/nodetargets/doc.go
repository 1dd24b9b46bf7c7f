// Package nodetargets converts Nodes to targets, and distributes targets over TargetGroups. The groups
// of Nodes are named nodes.ID-0, nodes.ID-1 and so on, after the ID of their cluster, and hold up to 100
// targets each.
//
// A Node is not a target if it is being deleted, has no address, or has the label
// node.kubernetes.io/exclude-from-external-load-balancers. As in k8s.io/cloud-provider, the label
// is ignored if its value parses as false. An empty value is also ignored on a schedulable control
// plane Node.
//
// A Node drains if it has the cluster autoscaler's scale-down taint or the annotation
// loadbalancer.cluster.x-k8s.io/disabled. Cordoning has no effect. A NotReady Node stays a target
// and is left to health checks. Backends without health checks use the target's ready field.
package nodetargets
