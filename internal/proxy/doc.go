// Package proxy builds a data plane configuration from the hub's objects and applies it.
//
//	hub ─▶ watch.Inbox ─▶ recovery.Store ─▶ loop: build, Apply ─▶ report.Reporter ─▶ checkpoint
//	                                          ▲                                   ─▶ ProxyReports
//	                          health checks, DNS, data plane                      ─▶ Proxy status, Lease
//
// Start reading at Proxy.Run in run.go, and then loop.reconcile in loop.go.
//
// The loop is one goroutine. Each reconcile takes all pending changes, builds one configuration and
// applies it. The reporter is another goroutine, so a slow hub never delays an Apply.
//
// HTTP updates run in a third goroutine, so a slow Envoy or nginx never delays layer 4. Reports wait
// for such an update for a short grace period. After that, they acknowledge everything else and list
// the unconfirmed HTTP changes as exceptions (see httpChanges).
//
// The loop decides the order of the steps. Each of its parts owns one kind of state, and none refers
// back to the loop. Only the loop's goroutine uses them, so they have no locks:
//
//	pendingChanges     the changes from the hub that are not applied yet
//	fenceState         the value of spec.fenced that is in effect
//	allocationTracker  the allocated addresses, so that the announcer learns which are new
//	configBuilder      the configurations from the checkpoint and from the hub
//	healthTracker      the probes, and the health of targets that have not been checked yet
//	layer4Updater      what the layer 4 data plane serves, and when to retry
//	httpUpdater        the running update of the HTTP data plane, and when to retry
//	httpChanges        the changes that the HTTP data plane has not confirmed
//	publishQueue       the updates that the announcer and the reporter have yet to receive
//
// Every change goes through the same order: apply, save to disk, report problems, report as applied.
// The manager relies on that order when it reuses an address or releases a target.
//
// At startup, a proxy serves the configuration saved on disk (its checkpoint), if any, until it has
// listed all objects from the hub and registered there. A lock stops a second process
// with the same name and state directory from starting.
package proxy
