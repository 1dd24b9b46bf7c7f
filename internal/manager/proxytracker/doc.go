// Package proxytracker tells the manager's controllers which proxies are live and what each has applied. It
// combines each Proxy, its Lease and its ProxyReports into an immutable proxystate.Proxy, and notifies
// subscribers of changes. Start reading at [Tracker.Pool] and [Tracker.Subscribe]. [Runner] feeds the
// Tracker from watches.
//
// The package watches ProxyReports with its own reflector instead of an informer, because it must know the
// resource version up to which it has received all reports.
//
// The Tracker never writes to the API server. It also runs in standby managers, so that a new leader has
// already seen the proxies renew their Leases.
package proxytracker
