// Package fks implements the FKSCluster and FKSControlPlane controllers. Both follow the same
// steps:
//   - Wait until a Cluster owns the object and neither is paused.
//   - Wait for any infrastructure or endpoint that the object depends on.
//   - Create the cloud resource and record its ID in the spec.
//   - Publish the endpoint as a ClusterEndpoint, if this object created it.
//   - Report readiness to Cluster API.
package fks
