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
//   - It is an error if the Cluster and the LoadBalancer have different endpoints. Until the
//     external load balancer exists, the LoadBalancer's endpoint overwrites the provider object's.
//   - A user-created ClusterEndpoint takes precedence over the InfraCluster. If a Cluster has
//     several ClusterEndpoints, exactly one must set spec.primary, and the Cluster uses that one.
//   - Until a user creates a ClusterEndpoint, the controller generates one. Its owner is the
//     object that supplied the endpoint.
//   - The endpoint is published before any target is healthy, because the first control plane Machine
//     waits for it. It is permanent, so the load balancer must listen on a usable address, and the
//     objects that the Cluster refers to must exist.
//   - Once a kubeconfig or Machine uses the endpoint, a user must accept any change with an
//     annotation. The endpoint is embedded in certificates, kubeconfigs and kubelet configuration.
//   - Host and port are written together, because Cluster API clears an incomplete endpoint.
package endpoint
