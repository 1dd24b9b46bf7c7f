// Package contract reads the fields that Cluster API defines for Clusters, InfraClusters and
// control plane objects. It supports v1beta1 and v1beta2, and hubs without Cluster API. A malformed
// field counts as absent unless an accessor documents otherwise.
//
// The manager and the agent use it to provide control plane endpoints for any Cluster API provider, without
// importing the provider's types. Start at GetCluster and Resolve.
package contract
