// Package endpoint decides a Cluster's control plane endpoint and which objects to write it to. It
// performs no I/O.
//
//	ClusterEndpoint (user-created or generated)
//	  └─▶ Cluster.spec.controlPlaneEndpoint
//	        ├─▶ InfraCluster, if its kind requires an endpoint
//	        └─▶ LoadBalancer.spec.endpoint ─▶ provider object
//
// The rules come from the Cluster API proposals for load balancers and flexible managed endpoints:
//
//   - The Cluster's endpoint is copied to a LoadBalancer that has none, and then to the provider
//     object, before the provider creates anything. If the Cluster has no endpoint, it gets the
//     LoadBalancer's.
//   - A mismatch between Cluster and LoadBalancer is an error. The LoadBalancer overrides its
//     provider object until the external load balancer exists.
//   - A user-created ClusterEndpoint takes precedence over the InfraCluster. A single one is always
//     primary. If there are several, exactly one must set spec.primary.
//   - Until a user creates a ClusterEndpoint, the controller generates one. Its owner is the
//     object that supplied the endpoint.
//   - The endpoint is published as soon as the load balancer listens, before any target is healthy,
//     because the first control plane Machine waits for it.
//   - Once a kubeconfig or Machine uses the endpoint, a user must accept any change with an
//     annotation. The endpoint is embedded in certificates, kubeconfigs and kubelet configuration.
//   - Host and port are written together, because Cluster API clears an incomplete endpoint.
package endpoint
