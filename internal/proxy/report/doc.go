// Package report tells the hub which configuration a proxy has applied.
//
// The Reporter saves the configuration to disk (the checkpoint), then writes the ProxyReports, and
// then the Proxy status. A reader of the status can therefore assume that every hub change up to
// status.appliedResourceVersions is applied, unless a ProxyReport lists it as an exception. If a
// ProxyReport cannot be written, its namespace is listed in status.unconfirmedNamespaces. Lease
// renewals also carry the applied resource versions, so an idle proxy needs no other writes.
package report
