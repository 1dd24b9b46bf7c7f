package ingressnginx

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
)

// Result is the translation of an Ingress.
type Result struct {
	// Hosts can refer to backends that turn out to be unusable; see KeepBackends.
	Hosts []v1alpha1.VirtualHost
	// Services holds the Service ports to resolve, by backend name.
	Services map[string]networkingv1.IngressServiceBackend
	// Rejected is true if no request may reach a backend.
	Rejected bool
	// NeedsPodTargets is true if the rules have affinity, which cannot work through a node port.
	NeedsPodTargets bool
	Problems        feedback.Problems

	translation *translation
}

// SelectsClients reports whether only some requests may reach the backends of the Ingress, also because of a
// snippet or a neighbor's client CA. It does not read in.Prepared, whose backends depend on the result.
func (in Input) SelectsClients() bool {
	s := in.parseSettings()
	deniesSome := s.deniesLocations() && !s.rejected
	return routespec.SelectsClients(*s.intendedRule()) || deniesSome || in.Hosts.verifiesClients()
}

// Translate converts an Ingress to the virtual hosts of its Route.
func Translate(in Input) *Result {
	t := translateIngress(in)
	t.reportBypassedSettings(in)
	return &Result{
		Hosts:           t.hosts,
		Services:        t.services,
		Rejected:        t.rejected,
		NeedsPodTargets: t.rule.Affinity != nil,
		Problems:        t.problems,
		translation:     t,
	}
}

// Backend returns the Route's backend for one of r.Services, given its targets. It has the settings of annotations
// such as backend-protocol, load-balance and proxy-ssl-verify.
func (r *Result) Backend(name string, targets v1alpha1.RouteBackend) v1alpha1.RouteBackend {
	backend := routespec.NewBackend(name, r.translation.backend, targets)
	if backend.Protocol != v1alpha1.BackendHTTPS && backend.Protocol != v1alpha1.BackendHTTP2TLS {
		backend.TLS = nil
		backend.ServerName = ""
	}
	return backend
}

// BorrowedBackends returns copies of the main Ingress's backends for a canary in another namespace, whose rules send
// some requests there. The canary cannot resolve them itself, because it cannot own a companion (a NodePort Service
// for a backend) in that namespace. mainRoute may be nil.
func (r *Result) BorrowedBackends(mainRoute *v1alpha1.Route) []v1alpha1.RouteBackend {
	if mainRoute == nil {
		return nil
	}

	var backends []v1alpha1.RouteBackend
	for _, backend := range mainRoute.Spec.Backends {
		if r.translation.borrowed.Has(backend.Name) {
			borrowed := *backend.DeepCopy()
			borrowed.Name = borrowedPrefix + backend.Name
			backends = append(backends, borrowed)
		}
	}
	return backends
}
