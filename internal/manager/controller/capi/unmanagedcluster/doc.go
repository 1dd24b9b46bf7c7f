// Package unmanagedcluster marks an UnmanagedCluster as provisioned once its Cluster has an
// endpoint, or has an externally managed control plane that will provide one. It reads the Cluster
// and control plane directly from the API server and only writes status.
//
// Cluster API waits for a Cluster's infrastructure object to be provisioned. An UnmanagedCluster fills that
// role when there is no infrastructure to create. Start at setStatus.
package unmanagedcluster
