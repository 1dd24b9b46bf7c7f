// Package traffic sends test traffic through a load balancer and reports failures. A Generator
// sends requests at a fixed rate, each on a new TCP connection. Generator.Measure also holds
// long-lived connections open around an event, and returns a Report for that time window.
//
// The client is strict. It never retries, allows two seconds per request, and treats a response
// from an unexpected Pod as a failure. A window also fails if the generator fell below its rate or
// stalled, because it could then have missed an outage.
//
// Backends must respond like the simulated Pods of test/framework/kube/hollow, with JSON that names the
// cluster, namespace, Pod and node.
package traffic
