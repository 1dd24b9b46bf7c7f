// Package differential tests hollow (simulated) nodes and the Service backend against the real
// kube-proxy.
//
// TestHollowNodesMatchKubeProxy serves one set of Services and EndpointSlices twice, at the same
// addresses in separate networks, and compares the responses:
//
//	                 ┌─▶ hollow nodes in one namespace ◀────────────── client
//	one API server ──┤
//	                 └─▶ kube-proxy node-1, node-2 ── their Pods ◀──── client
//
// The known differences are listed in differences_linux_test.go.
//
// TestClassServiceBetweenRealKubeProxies runs kube-proxy in a hub and a tenant cluster, and the
// MetalLB controller in the hub. It checks IPv4 and IPv6 traffic from an external client to MetalLB
// addresses, and from a hub Pod to ClusterIPs:
//
//	client or hub Pod ──▶ hub-1 (kube-proxy) ──▶ node-1, node-2 (kube-proxy) ──▶ Pods
//
// TestContour serves Ingresses with Contour and Envoy in the hub.
//
// The tests require root, nft, bin/kube, bin/metallb, bin/contour and bin/envoy.
package differential
