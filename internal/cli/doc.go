// Package cli holds the tests that run several commands together. The code is in its subpackages.
//
// Package command parses flags, and each command has a package of its own. All of them read
// clusters with package inspect, and print with package output. Pure functions turn what was read
// into a result:
//
//	inspect.Objects ─▶ explain.Service, ... ─▶ explain.Explanation
//	inspect.Objects ─▶ status.Summarize ─────▶ status.Overview
//	inspect.Objects ─▶ drain.Plan ───────────▶ drain.Result
//	check.Facts ─────▶ check.Diagnose ───────▶ check.Report
//
// These functions share packages translate and proxystate with the manager and proxies, so they reach
// the same conclusions. Lease expiry is the exception: a command cannot watch a Lease for 30 seconds,
// so it compares the renewal time with the hub's clock.
package cli
