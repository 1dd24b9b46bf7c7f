// Package adoption rebuilds Address objects after the hub was restored or replaced.
//
// Frozen proxies keep serving their last known configuration and list its addresses as claims in
// their ProxyReports. For each claimed address, the controller writes the Address, fences an
// outdated proxy, or reports a conflict on the AddressPool.
//
// To avoid missing a conflicting claim, it first waits until every live proxy in the pool has
// renewed its Lease and all reports of the frozen proxies have arrived.
package adoption
