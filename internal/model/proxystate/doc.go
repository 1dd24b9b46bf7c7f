// Package proxystate evaluates the acknowledgements that proxies write to the hub. It decides whether a
// LoadBalancer is Programmed, a target is removed, or an address is released. A missing report
// never confirms a removal or a release.
//
// Only Liveness keeps state. Its callers must pass times from a single monotonic clock.
//
// Start with NewProxy, and then read EvaluateProgrammed, PendingRemoval and PendingRelease.
package proxystate
