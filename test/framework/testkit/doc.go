// Package testkit runs Kubernetes control planes, hollow (simulated) nodes and other processes for
// tests, benchmarks and the demo. It uses the kube binary built from test/framework/kube and requires Linux.
//
// Each control plane has its own /24 of loopback addresses, with the API server and etcd at .1 and
// nodes from .11. Control planes can therefore run concurrently on the standard ports.
//
// Stop cleans up a control plane. If the parent process exits without calling it, the kernel kills
// the child processes.
//
// Package kubetest wraps this package for use with testing.T.
package testkit
