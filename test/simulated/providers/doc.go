// Package providers tests the example providers and manifests against a real API server. Each
// provider runs as a separate process with the permissions of its own ServiceAccount.
package providers
