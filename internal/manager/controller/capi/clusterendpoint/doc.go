// Package clusterendpoint sets the control plane endpoint of Cluster API Clusters from their
// ClusterEndpoints and LoadBalancers. Package internal/model/capi/endpoint makes the decisions. This
// package gathers their inputs and then writes, in order:
//
//   - the generated ClusterEndpoint, which mirrors the Cluster's endpoint
//   - the Cluster's spec.controlPlaneEndpoint
//   - the role and endpoint of the control plane LoadBalancers
//   - the InfraCluster's endpoint, if its provider needs it
//   - the conditions of the LoadBalancers and ClusterEndpoints
//
// While a Cluster is being deleted, it also deletes the provider load balancers that would block that.
//
// Only the metadata of Clusters is cached. Each reconcile reads its Cluster from the API server and
// patches it with optimistic locking. Before replacing an endpoint, the controller checks whether a
// kubeconfig or Machine uses that endpoint. If RBAC forbids reading the kubeconfig Secret, the
// endpoint counts as in use.
//
// InfraClusters and control plane objects come in many kinds and are not watched. Cluster API
// copies their endpoint to the Cluster's spec, which triggers a reconcile. InfraClusters that
// cannot be updated yet are polled. Services are polled too, because only some are cached.
//
// Start at Reconciler.Reconcile. The code calls a Cluster's infrastructure object, such as an AWSCluster, its
// InfraCluster.
package clusterendpoint
