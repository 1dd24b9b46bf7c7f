// Package fleet runs a complete Fairlead installation as local processes: a hub, tenant clusters
// with simulated nodes, the manager, one agent per tenant, and two proxies. The demo, the
// benchmarks and the end-to-end tests use it.
//
// Each Fairlead component runs as a ServiceAccount with only the roles in config/rbac. Each proxy
// connects to the hub through a Relay, which can simulate a network partition. A process that exits
// unexpectedly is restarted, and the exit is logged with Options.Logf.
package fleet
