// Package report tells the hub which configuration a proxy has applied, so that the manager knows when a load
// balancer is ready, and when it can reuse an address or release a target.
//
// The Reporter saves the configuration to disk (the checkpoint), then writes the ProxyReports, and then the
// Proxy status. A reader of the status can therefore assume that every hub change up to
// status.appliedResourceVersions is applied, unless a ProxyReport lists it as an exception. If a ProxyReport
// cannot be written, its namespace is listed in status.unconfirmedNamespaces. Lease renewals also carry the
// applied resource versions, so an idle proxy needs no other writes.
//
// Start reading at State, which is the input, and then at Reporter.sync in reporter.go.
package report
