// Command kube runs a Kubernetes control plane and simulated nodes as ordinary processes, without
// containers or root. It is built from the upstream Kubernetes and etcd Go modules. Tests and the
// demo start it through test/framework/testkit.
//
//	kube etcd            a single-member etcd
//	kube kube-apiserver  the upstream API server
//	kube controllers     a subset of kube-controller-manager, and a minimal scheduler
//	kube hollow-nodes    simulated Nodes, Pods and node ports (see package hollow)
//	kube kube-proxy      the upstream kube-proxy; needs root and a network namespace
//
// README.md lists build times and known pitfalls.
package main
