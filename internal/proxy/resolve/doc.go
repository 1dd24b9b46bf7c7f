// Package resolve periodically resolves the DNS names of targets.
//
//	SetNames ─▶ one goroutine per name ─▶ concurrency limiter ─▶ Addresses
//
// A name is resolved immediately and then once per interval, with jitter. Failed lookups back off
// exponentially, starting with a short delay if the name has no addresses yet.
//
// New addresses are used immediately. An address that disappears from the answers is kept for
// Options.Retention, because a DNS server may return a different subset each time. Health checks
// detect dead addresses in the meantime. A failed lookup, including NXDOMAIN, changes nothing, so a
// DNS outage cannot remove targets.
//
// To isolate tenants, each has a limit on names and on concurrent lookups, and the tenant with the
// fewest running lookups goes first. A name that several tenants share counts against the one with
// the fewest names.
//
// Names that contain a dot are resolved without search domains, so they mean the same on every
// proxy.
//
// Start reading at Resolver.SetNames and Resolver.poll.
package resolve
