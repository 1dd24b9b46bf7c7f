// Package layer7test holds the conformance suite for implementations of layer7.Server. The suite runs
// on loopback addresses with real Envoy and nginx processes, and generates
// docs/reference/http-data-planes.md.
package layer7test
