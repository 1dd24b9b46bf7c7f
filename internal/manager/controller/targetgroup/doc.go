// Package targetgroup aggregates the proxies' reports into the status of each TargetGroup, at most
// once a second. The status lists only the targets that are not active:
//
//	waiting    The target has no address or exceeds the quota.
//	adding     A live proxy has not health checked it yet.
//	unhealthy  It fails the health check on a live proxy.
//	draining   A proxy has not confirmed its removal.
//	drained    All proxies have confirmed its removal.
//
// Groups generated from Machines or Nodes use the same rule as their LoadBalancer: a target is
// active once any live proxy has applied its latest change and finds it healthy. If the class does
// not use proxies, only the LoadBalancer's status reports when a target is drained.
package targetgroup
