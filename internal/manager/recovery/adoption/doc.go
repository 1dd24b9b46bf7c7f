// Package adoption rebuilds Address objects after the hub was restored from a backup or replaced.
//
// In that situation, proxies keep serving their last configuration, and each proxy lists the
// addresses that it serves in its ProxyReports. For each listed address, the controller writes the
// Address object, takes the proxy out of service if its configuration is outdated, or reports a
// conflict on the AddressPool.
//
// To avoid missing a conflict, the controller first waits for current reports from the proxies in
// the pool.
//
// Start reading at [Reconciler.Reconcile].
package adoption
