// Package hollow simulates the kubelet and kube-proxy of every node of a cluster in one process. It
// serves real TCP and UDP traffic without containers or root.
//
// Each Node has its own IP addresses and renews its Lease and Ready condition. Each Pod is an
// in-process HTTP and UDP echo server (see Response). Node ports, health check node ports and
// kube-proxy's /healthz listen on the node's addresses.
//
// Endpoints are selected by kube-proxy's own libraries, with one instance per node and IP family.
// Only forwarding is simulated: an accepted connection is passed directly to the selected Pod's
// server. As with conntrack, a UDP flow keeps its endpoint while that endpoint exists.
//
// Hollow nodes differ from real nodes in the following ways. test/simulated/differential compares them with
// the real kube-proxy to check that there are no others.
//   - A node port without a usable endpoint refuses connections. kube-proxy drops the packets
//     instead if externalTrafficPolicy is Local and only other nodes have endpoints.
//   - A Pod always sees the client's address. kube-proxy masquerades it if externalTrafficPolicy is
//     Cluster.
//   - Every client is treated as external, even one on the same machine.
//   - Deleting a Node closes its node ports. kube-proxy exits but leaves its rules in place.
//   - A Pod listens on its declared container ports, or on all ports if it declares none.
//     Connections to other ports are accepted and then reset.
//   - SCTP is not supported.
//   - The Pods of a node marked dead stay reachable through other nodes, but are not reconciled
//     until the node recovers.
package hollow
