// Package loadbalancer reconciles LoadBalancers. It validates each one, passes it to the backend
// that its class selects, and writes its status.
//
// Changes to existing LoadBalancers are processed one at a time in each namespace, so that one
// tenant cannot delay the others.
//
// Start at Reconciler.Reconcile. The backends are in internal/manager/backend.
package loadbalancer
