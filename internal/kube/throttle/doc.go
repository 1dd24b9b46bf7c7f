// Package throttle limits the write load that controllers put on an API server.
//
//   - [Deferrer] postpones status and finalizer writes during a burst of writes that traffic depends on.
//   - [FairQueue] keeps a tenant whose objects change constantly from delaying other tenants.
//   - [WriteLimiter] spaces out updates of informational status fields.
package throttle
