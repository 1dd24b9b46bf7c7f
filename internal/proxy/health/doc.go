// Package health runs periodic TCP, HTTP and HTTPS health checks against targets.
//
//	SetProbes ─▶ schedule ─▶ concurrency limiter ─▶ workers ─▶ Statuses
//	                ▲
//	Suspect ────────┘
//
// A new probe is Unchecked. It runs immediately and is retried quickly while it fails. Its first
// success makes it Healthy. Fall consecutive failures make a probe Unhealthy, and Rise consecutive
// successes make it Healthy again.
//
// The data plane calls Suspect when a connection to a target fails. All probes of that address then
// run in quick succession until they succeed or become Unhealthy, so a target that refuses
// connections is detected in about 100 ms regardless of the interval. False alarms cause
// exponential backoff, up to the interval, so that clients cannot trigger a flood of checks.
//
// Hint speeds up the checks of targets that are expected to change, and RunHeartbeats detects dead
// hosts between checks. A check that fails because of this host is ignored.
//
// If a Node's health port is unreachable, its node ports decide. See SetFallbacks.
//
// Each tenant has a rate limit. Above it, the tenant's periodic checks run less often. Early checks,
// fallbacks and heartbeats each have a separate allowance of the same size.
//
// Concurrency is limited globally, per tenant and per address, so one tenant's unresponsive targets
// do not delay the checks of other tenants. Metrics report queued and delayed checks. Checks that
// are due at nearly the same time start together, because waking the process costs as much as a
// check.
//
// Each check uses a new connection and closes it with a reset to avoid TIME_WAIT. If the port
// expects the PROXY protocol, the check sends a header without a client address: UNKNOWN in version
// 1, LOCAL in version 2.
//
// A probe is one check of one target address. Start reading at Checker.SetProbes and Checker.check.
package health
