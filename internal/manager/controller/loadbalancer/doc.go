// Package loadbalancer reconciles LoadBalancers. It validates each one, chooses its backend, releases
// the other backends and writes the status once.
//
// Changes to existing LoadBalancers are processed one at a time in each namespace, so that one
// tenant cannot delay the others.
package loadbalancer
