// Package schema tests the CRDs on a real API server: accepted and rejected manifests, validation
// messages and printer columns.
package schema
