// Package gateway implements Gateway API with LoadBalancers and Routes in the hub.
//
//	input ─▶ build ─▶ model ─▶ resolve backends ─▶ hub objects ─▶ status
//
// A Gateway becomes a LoadBalancer, whose ports hold the backends of its TCPRoutes and UDPRoutes.
// Each Gateway and ListenerSet also has a Route that declares its other listeners, and each
// HTTPRoute, GRPCRoute and TLSRoute has a Route per Gateway.
//
// Nearly all of these kinds affect each other, so every change recomputes the whole model of the
// cluster. Changes that arrive in the meantime are handled together, and only differences are written.
package gateway
