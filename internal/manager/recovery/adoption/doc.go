// Package adoption rebuilds Address objects after the hub was restored or replaced.
//
// Proxies then keep serving their last configuration and list its addresses in their ProxyReports.
// For each of these claims, the controller writes the Address, takes an outdated proxy out of
// service, or reports a conflict on the AddressPool.
//
// To avoid missing a conflict, it first waits for current reports from the proxies in the pool.
package adoption
