// Package capi tests control plane load balancers against the released Cluster API controllers:
// core, kubeadm bootstrap, kubeadm control plane and in-memory infrastructure. They run as local
// processes next to the Fairlead manager and proxies.
//
//	Cluster API,                      ┌─▶ fake API server 1 ─┐
//	test clients ──▶ load balancer ───┼─▶ fake API server 2 ─┼─▶ in-memory API server
//	                                  └─▶ fake API server 3 ─┘
//
// The in-memory provider has one listener per workload cluster and assigns no Machine addresses.
// The tests therefore give each Machine an address and a fake API server that can hang or crash.
// The load balancer is a Fairlead proxy, foo-provider, or a Service implemented by kube-proxy.
//
// Each scenario disrupts a control plane while a client keeps watches open and sends a request
// every 40 ms (-every). By default, the rollout runs on every data plane, and other scenarios on at
// most one. The rollout also runs without deletion hooks, to confirm that it then loses requests.
// The -all flag (make bench-capi) runs every supported combination.
//
// TestKubeadmClusterFromClusterAPI simulates no Machines. Its infrastructure provider runs the real
// bootstrap data on the hosts of package cluster, so it also needs make cluster-images and HAProxy.
//
// TestTakeOverVirtualIP and TestControlPlaneSourceRanges use the same provider. The first needs keepalived, and
// also takes over from kube-vip if that program is on PATH.
//
// TestClusterOnVSphere and TestClusterOnAWS run the same hosts as the virtual machines of the real
// providers, which talk to vcsim and moto. They follow docs/guides/cluster-api-recipes.md.
//
// Cluster API listens on all interfaces, on ports that are not all configurable, so the test binary
// re-executes itself in an isolated network namespace. The tests require root, bin/kube, bin/capi
// and bin/clusterctl. Run them with make test-long PART=capi.
package capi
