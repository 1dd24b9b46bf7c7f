// Package isolation tests that the connections and requests of a noisy tenant do not disrupt another
// tenant on the same proxies.
package isolation
