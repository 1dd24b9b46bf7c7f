// Package dataplane defines the interface between the load balancer model and the code that
// forwards traffic. A Dataplane applies an lb.Config to this host and reports draining connections.
// Implementations live in subpackages and are registered in internal/app/registry.go.
package dataplane
