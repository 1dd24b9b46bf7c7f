// Package layer7 serves the load balancer ports with mode HTTP or HTTPS, beside the layer 4 data
// plane.
//
//	lb.Config, certificates ─▶ compiler ─▶ Config ─▶ Server (builtin, envoy or nginx)
//
// The package merges the Routes of each hostname, chooses endpoints, assigns addresses and counts
// connections. A Server only has to render the result, so adding one takes one folder and a line in
// the registry of package app.
package layer7
