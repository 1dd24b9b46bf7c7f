// Package integration tests the manager against a real API server, with the RBAC rules that it is
// installed with. The tests need bin/kube and run in the unit tier.
package integration
