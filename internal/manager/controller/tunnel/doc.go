// Package tunnel introduces the two ends of each tunnel to each other, and reports whether they are connected.
//
//	agent's Lease ─▶ registry ──▶ Tenant.status.tunnel ────────────▶ proxies
//	Proxies, entry LoadBalancer ▶ LoadBalancerClass.status.tunnel ─▶ connectors
//	ProxyReports ───────────────▶ condition TunnelConnected
//
// In a hub without tunnels, the controllers send no requests to the API server.
package tunnel
