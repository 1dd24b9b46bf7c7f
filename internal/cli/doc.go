// Package cli implements the explain, status, drain, check and cleanup commands.
//
// Hub and Tenant read cluster state into Objects or Facts. Pure functions turn those into a result:
//
//	Objects ─▶ Explain* ──▶ Explanation
//	Objects ─▶ Summarize ─▶ Overview
//	Objects ─▶ Trace* ────▶ Path
//	Objects ─▶ PlanDrain ─▶ Drain
//	Facts ───▶ Diagnose ──▶ Report
//
// These functions share packages translate and ack with the manager and proxies, so they reach the
// same conclusions. Lease expiry is the exception: a command cannot watch a Lease for 30 seconds,
// so it compares the renewal time with the hub's clock.
//
// Only drain, cleanup and the connectivity check modify objects.
package cli
