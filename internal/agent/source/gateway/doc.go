// Package gateway implements Gateway API with LoadBalancers and Routes in the hub, so that a tenant needs no
// Gateway controller of its own. Start reading at source.Reconcile, which runs these steps.
//
//	input ─▶ build ─▶ model ─▶ resolve backends ─▶ desired ─▶ apply ─▶ collect ─▶ status
//
// A Gateway becomes a LoadBalancer, whose ports hold the backends of its TCPRoutes and UDPRoutes.
// Each Gateway and ListenerSet also has a Route that declares its other listeners, and each
// HTTPRoute, GRPCRoute and TLSRoute has a Route per Gateway.
//
// Package gatewaygraph translates the objects, and this package does all that needs a cluster. A companion is an
// extra Service that gives a backend a node port.
//
// The model outlives a reconcile. A reconcile updates it with the objects that have changed, and runs the later steps
// for the Gateways and for the affected routes, Services and policies. A change
// that can affect any route, such as that of a listener, a ReferenceGrant or a policy, builds a new model,
// in which everything is affected. update.go tells the two apart. Only differences are written.
package gateway
