// Package node syncs a tenant's Nodes to the TargetGroups that its Services share, and reports their
// health. Package nodetargets decides which Nodes are targets. NewSource returns the
// controllers, which call the pure functions of both packages.
//
// Start reading at nodes.apply in source.go. ports.go tests for the other sources whether kube-proxy has opened
// a node port.
package node
