// Package unmanagedcluster marks an UnmanagedCluster as provisioned once its Cluster has an
// endpoint, or has an externally managed control plane that will provide one. It reads the Cluster
// and control plane directly from the API server and only writes status.
package unmanagedcluster
