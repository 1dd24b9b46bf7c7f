// Package envoymemory tests that the clients of one tenant cannot use up the memory of the Envoy that all tenants
// share. It runs the proxy's HTTP data plane with a real Envoy and its supervisor, in a network namespace of its own.
package envoymemory
