// Package tenant reconciles Tenants. It creates each Tenant's hub namespace and its agent's
// ServiceAccount, RoleBinding and copy of the Tenant. It reports quota usage, and whether the agent renews its
// Lease.
//
// Deletion of a Tenant is blocked until it has no LoadBalancers or is suspended. The controller
// then deletes any remaining LoadBalancers, waits for their addresses to be released, and deletes
// the namespace.
//
// Start at Reconciler.Reconcile. exclusions.go computes the addresses that a Tenant must not use as targets,
// and status.go computes the conditions.
package tenant
