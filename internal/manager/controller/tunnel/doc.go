// Package tunnel introduces the two ends of each tunnel to each other, and reports whether they are connected.
//
//	agent's Lease ─▶ registry ──▶ Tenant.status.tunnel ────────────▶ proxies
//	Proxies, entry LoadBalancer ▶ LoadBalancerClass.status.tunnel ─▶ connectors
//	ProxyReports ───────────────▶ condition TunnelConnected
//
// In a hub without tunnels, the controllers send no requests to the API server.
//
// tenantReconciler allocates a Tenant's block of aliases, publishes its connectors' keys and sets the
// condition. poolReconciler publishes the proxies' keys and endpoints. It also creates an entry for each proxy
// pool that needs one: a LoadBalancer with one UDP port for each proxy, through which connectors reach that
// proxy. Start at the Reconcile methods of these two types.
package tunnel
