// Package fleet runs Fairlead on simulated clusters, as local processes.
//
// Harness starts the clusters and components for all tests, benchmarks and the demo. A Fleet uses it for
// a complete installation: a hub, tenant clusters with simulated nodes, the manager, one agent per tenant,
// and two proxies, on loopback addresses or in routed network namespaces. Package lan uses it for a
// switched network, and package kubetest for tests that need only some components.
//
// Each component of a Fleet runs as a ServiceAccount with only the roles in config/rbac. Each proxy
// connects to the hub through a Relay, which can simulate a network partition. A process that exits
// unexpectedly is restarted, and the exit is logged with Options.Logf.
package fleet
