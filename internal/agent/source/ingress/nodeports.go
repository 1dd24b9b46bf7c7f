package ingress

import (
	"context"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// nodePortIndex indexes Routes by the node ports to which they send requests.
const nodePortIndex = "nodePorts"

func usedNodePorts(o client.Object) (ports []string) {
	route := o.(*v1alpha1.Route)
	for _, backend := range route.Spec.Backends {
		if routing.UsesNodePort(route, backend.Port) {
			ports = append(ports, strconv.Itoa(int(backend.Port)))
		}
	}
	return ports
}

// gateNodePorts removes the targets of the backends whose node ports kube-proxy has not opened yet, so that proxies
// send no requests to a closed port. It requeues the Ingress to add the targets later.
func (b *builder) gateNodePorts(ctx context.Context, backends []v1alpha1.RouteBackend) {
	gate := routing.NodePortGate{
		Current: b.route,
		Wait:    b.KubeProxyWait,
		InUse:   func(port int32) bool { return b.restoresRoute || b.anyRouteUses(ctx, port) },
	}
	for i := range backends {
		backend := &backends[i]
		port := b.nodePorts[backend.Port]
		if !backend.NodePort || port == nil {
			continue
		}

		wait := gate.Apply(backend, port)
		b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, wait)
		if wait > 0 || port.Pods != syncer.PodsMissing && routing.AwaitsNodePort(b.route, backend.Port) {
			b.opensNodePort = true
		}
	}
}

// anyRouteUses returns false after an error, which leaves the decision to the probe.
func (b *builder) anyRouteUses(ctx context.Context, port int32) bool {
	list := &v1alpha1.RouteList{}
	withPort := client.MatchingFields{nodePortIndex: strconv.Itoa(int(port))}
	err := b.Hub.List(ctx, list, client.InNamespace(b.Namespace), withPort, client.Limit(1))
	return err == nil && len(list.Items) > 0
}

// awaitsNodePorts reports whether it is too early to show a new address, or to report success.
func (b *builder) awaitsNodePorts() bool { return b.addressWait > 0 || b.opensNodePort }
