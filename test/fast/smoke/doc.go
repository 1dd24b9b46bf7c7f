// Package smoke has the one scenario that "make test" runs through the whole system: real API servers,
// the manager, an agent and two proxies, with simulated nodes on loopback addresses.
package smoke
