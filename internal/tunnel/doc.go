// Package tunnel defines what both ends of the WireGuard tunnel between proxies and tenants share.
//
//	client ─▶ data plane ─▶ 240.1.0.2 ─▶ server ═▶ connector ─▶ 10.244.1.5
//	                        alias           (the connector dials out)
//
// Package tunneladdr explains aliases, blocks and lanes.
//
// The tunnel lets proxies reach a tenant to which they have no route, such as one behind NAT. Start with
// ServerConfig and ConnectorConfig. Then read package server for the proxy's end, and package connector for the
// tenant's.
package tunnel
