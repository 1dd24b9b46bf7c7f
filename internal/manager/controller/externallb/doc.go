// Package externallb makes the proxies reachable through a load balancer outside Fairlead, such as a cloud's.
// For each address in use of an AddressPool with spec.externalLoadBalancer, it keeps a Service of type
// LoadBalancer in the hub. It copies the Service's public addresses and node ports to the Address objects.
//
// A cloud that refuses one port stops updating the whole Service. New ports are therefore added on trial, for
// one tenant at a time, and removed again if the cloud reports a failure. Only accepted ports reach the
// proxies, and no failure removes one.
//
// Start at Reconciler.syncService. It passes what the Addresses need (demand) and what the cloud has reported
// (evidence) to portPlanner, which chooses the ports. A second controller, endpointsReconciler, chooses the
// proxies that receive the traffic.
package externallb
