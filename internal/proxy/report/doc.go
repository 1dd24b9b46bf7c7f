// Package report publishes the state that a proxy has applied.
//
// The Reporter writes the checkpoint, then the ProxyReports, then the Proxy status. Every change up to
// status.appliedResourceVersions is therefore applied, except those listed in ProxyReports. If a
// namespace's ProxyReport cannot be written, the status excludes that namespace. The Lease repeats the
// versions, so an idle proxy makes no other writes.
package report
