package routing

// A write that gains a node port usually waits until that is open. If it does not, for example because it
// restricts access, the backend selects no targets meanwhile. Its rules then apply, and answer with status
// 503 instead of 502. The Route itself records this state, so it survives a restart of the agent.

import (
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
)

// NoTargets returns a selector that matches no TargetGroup.
func NoTargets() map[string]string { return map[string]string{v1alpha1.LabelPods: "none"} }

// UsesNodePort reports whether route, which may be nil, sends requests to a node port.
func UsesNodePort(route *v1alpha1.Route, port int32) bool {
	return route != nil && slices.ContainsFunc(route.Spec.Backends, func(b v1alpha1.RouteBackend) bool {
		return b.NodePort && b.Port == port && !maps.Equal(b.Selector, NoTargets())
	})
}

// AwaitsNodePort reports whether route, which may be nil, withholds the targets of a node port.
func AwaitsNodePort(route *v1alpha1.Route, port int32) bool {
	return route != nil && slices.ContainsFunc(route.Spec.Backends, func(b v1alpha1.RouteBackend) bool {
		return b.NodePort && b.Port == port && maps.Equal(b.Selector, NoTargets())
	})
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
		backend.Selector = NoTargets()
	}
	return wait
}

// RefuseNodePort enforces the Tenant's spec.nodePortBypass for a backend behind an access restriction, which
// clients could avoid by connecting to a node port. It returns problems if that is forbidden and the port of s
// has or needs a node port, and otherwise nil. targetType applies unless s has an annotation. Call it before
// Resolve, which would open a node port.
func RefuseNodePort(tenant *v1alpha1.Tenant, s *v1.Service, port v1.ServicePort, targetType v1alpha1.TargetType) []diagnostic.Problem {
	if tenant.Spec.NodePortBypass != v1alpha1.NodePortBypassRefuse || s.Spec.Type == v1.ServiceTypeExternalName {
		return nil
	}
	targetType, ignored := podtargets.TargetType(s, targetType, nil)
	if targetType == v1alpha1.TargetTypePod && port.NodePort == 0 {
		return nil
	}

	refusal := diagnostic.Problemf(feedback.ReasonNodePortBypass, "Service %s gets no traffic because a node port would bypass authentication "+
		"and source ranges, which this cluster forbids; use a ClusterIP Service with %s=Pod or with join --tunnel", s.Name, v1alpha1.AnnotationTargetType)
	problems := []diagnostic.Problem{*refusal}
	for _, p := range ignored { // Resolve does not run to report them, and a misspelled target type may be the cause.
		problems = append(problems, *diagnostic.Problemf(p.Reason, "Service %s: %s", s.Name, p.Message))
	}
	return problems
}
