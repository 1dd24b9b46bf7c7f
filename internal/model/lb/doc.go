// Package lb models the configuration of one proxy as plain values.
//
// A Config holds one Snapshot per tenant. In a Snapshot, Frontends refer to Pools, and Pools refer
// to Groups of Targets:
//
//	Config ── Snapshot (one per namespace)
//	            Frontend  address:protocol:port ─┐
//	            Pool      target port, check  ◀──┘─┐
//	            Group     targets, no port    ◀────┘
//
// A Group has no port, so all Frontends for the same nodes share it. A node change then updates one
// Target, regardless of the number of Frontends.
//
// Values must not be modified once they are part of a Config. They are shared by pointer between
// Configs and goroutines, and compared by value.
//
// The package imports only the standard library and package regex.
//
// Start with Config in config.go. Diff compares two Configs, and MergeHosts combines the Routes of a port.
package lb
