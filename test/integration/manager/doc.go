// Package manager tests the manager against a real API server, with its production RBAC rules.
// The tests need the binaries in bin/kube.
package manager
