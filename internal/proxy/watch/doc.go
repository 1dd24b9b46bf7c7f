// Package watch is the proxy's client for the hub. It collects the watched objects in an Inbox, and
// the proxy's own Proxy and ProxyReports in a Self.
//
// After a reconnect, the Inbox holds events back until it knows whether the hub was restored or
// replaced. If so, it increments a counter, the generation, and every kind is listed again.
//
// To watch another kind, add a row to the table in kinds.go.
package watch
