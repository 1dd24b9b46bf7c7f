// Package epoch coordinates agents and proxies after the hub was restored or replaced.
//
// When proxies report HubChanged, the controller raises status.hubEpoch on every Tenant. Each agent
// then rewrites its objects and records the epoch in its Lease. The controller copies that to
// status.agentEpoch, which lets the proxies use the Tenant's namespace again.
//
// If an agent does not respond by the time in the Tenant's fairlead.dev/retain-until annotation, a
// day by default, the controller advances agentEpoch anyway. Each restore resets this deadline.
// Restarting a frozen proxy also raises the epoch, but keeps the deadline if the agent has been
// down throughout.
package epoch
