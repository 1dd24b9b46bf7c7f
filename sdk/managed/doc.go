// Package managed has helpers for Cluster API providers whose cloud offers managed control planes.
//
// An infrastructure or control plane controller calls [OwnerCluster] to read its Cluster, and
// [PauseMessage] to check whether it may proceed. The controller that creates the control plane
// endpoint calls [Publish] to write a ClusterEndpoint, which the Fairlead manager copies to the
// Cluster's spec.controlPlaneEndpoint. This package never modifies a Cluster.
package managed
