// Package epoch coordinates agents and proxies after the hub was restored or replaced. The epoch is
// a counter of these restores.
//
// When proxies detect one, the controller raises status.hubEpoch on every Tenant. Each agent then
// rewrites its objects and records the epoch in its Lease. The controller copies that to
// status.agentEpoch, which tells the proxies that the Tenant's objects are current again.
//
// If an agent does not respond by the time in the Tenant's fairlead.dev/retain-until annotation, a
// day by default, the controller advances agentEpoch anyway. Each restore resets this deadline.
package epoch
