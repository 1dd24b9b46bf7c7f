package routing

// A write that gains a node port usually waits until that is open. If it does not, for example because it
// restricts access, the backend selects no targets meanwhile. Its rules then apply, and answer with status
// 503 instead of 502. The Route itself records this state, so it survives a restart of the agent.

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/routespec"
)

// UsesNodePort reports whether route, which may be nil, sends requests to a node port.
func UsesNodePort(route *v1alpha1.Route, port int32) bool {
	return route != nil && slices.ContainsFunc(route.Spec.Backends, func(b v1alpha1.RouteBackend) bool {
		return b.NodePort && b.Port == port && !maps.Equal(b.Selector, routespec.NoTargets())
	})
}

// AwaitsNodePort reports whether route, which may be nil, withholds the targets of a node port.
func AwaitsNodePort(route *v1alpha1.Route, port int32) bool {
	return route != nil && slices.ContainsFunc(route.Spec.Backends, func(b v1alpha1.RouteBackend) bool {
		return b.NodePort && b.Port == port && maps.Equal(b.Selector, routespec.NoTargets())
	})
}

// WhyTargetsAreWithheld describes a node port whose targets route withholds, or returns "". The probe of that port may
// have succeeded since route was built, so the port's current state does not show this.
func WhyTargetsAreWithheld(route *v1alpha1.Route) string {
	for _, backend := range route.Spec.Backends {
		if AwaitsNodePort(route, backend.Port) {
			return fmt.Sprintf("node port %d is not open yet", backend.Port)
		}
	}
	return ""
}

// NodePortGate keeps the requests of one Route from node ports that are not open yet.
type NodePortGate struct {
	// Current is the Route in the hub, or nil.
	Current *v1alpha1.Route
	// Wait is syncer.Env.KubeProxyWait.
	Wait func(*syncer.NodePort) time.Duration
	// InUse reports whether proxies already use a port that Current lacks. Waiting for its probe would
	// fail requests that work.
	InUse func(port int32) bool
}

// Apply keeps proxies from sending requests to a new node port before kube-proxy has opened it. It removes the
// targets of backend meanwhile, so that the rest of the Route can take effect. port may be nil. The result is
// when to check again. That is 0 if the backend keeps its targets, or waits for a ready Pod.
func (g NodePortGate) Apply(backend *v1alpha1.RouteBackend, port *syncer.NodePort) time.Duration {
	if port == nil || UsesNodePort(g.Current, backend.Port) {
		return 0
	}

	wait := g.Wait(port)
	if wait > 0 && !AwaitsNodePort(g.Current, backend.Port) && g.InUse(backend.Port) {
		return 0
	}
	if wait > 0 || port.Pods == syncer.PodsMissing {
		backend.Selector = routespec.NoTargets()
	}
	return wait
}
