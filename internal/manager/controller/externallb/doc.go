// Package externallb keeps a Service of type LoadBalancer in the hub for each address in use of an
// AddressPool with spec.externalLoadBalancer, and copies the result to the Address objects.
//
// A cloud that refuses one port stops updating the whole Service. New ports are therefore added on
// trial, for one tenant at a time, and removed again if the cloud reports a failure. Only accepted
// ports reach the proxies, and no failure removes one.
package externallb
