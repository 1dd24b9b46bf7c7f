// Package layer7 serves the load balancer ports with mode HTTP or HTTPS, beside the layer 4 data
// plane.
//
//	lb.Config, certificates ─▶ compiler ─▶ Config ─▶ Server (builtin, envoy or nginx)
//
// The package merges the Routes of each hostname, chooses endpoints, assigns addresses and counts
// connections. A Server only has to render the result, so adding one takes one folder and a line in
// the registry of package app.
//
// Start reading at the Server interface in server.go, and at Dataplane.Apply. limits.go has the loop that keeps one
// tenant or client from using up the connections and memory of the shared Server.
package layer7
