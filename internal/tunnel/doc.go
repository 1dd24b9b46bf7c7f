// Package tunnel defines what both ends of the WireGuard tunnel between proxies and tenants share.
//
//	client ─▶ data plane ─▶ 240.1.0.2 ─▶ server ═▶ connector ─▶ 10.244.1.5
//	                        alias           (the connector dials out)
//
// The agent publishes an alias instead of each Pod's address, so the data planes see ordinary, unique
// targets. An alias has three parts:
//
//	block (16 bits) | lane (1) | index (15)
//
// Each tenant has a block, each of its two connectors a lane, and each target an index. The first block
// of the range holds the proxies' source addresses.
package tunnel
