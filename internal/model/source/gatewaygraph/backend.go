package gatewaygraph

import (
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Backend is a Service port as a Route uses it.
type Backend struct {
	Port *ServicePort
	// Settings holds all fields of the Route's backend, except for its name and targets.
	Settings v1alpha1.RouteBackend
	// hasCopy is true if some rules use a copy of the backend with the settings of a RoutePolicy instead.
	hasCopy bool
	// OfPolicy is true for the authenticator of a RoutePolicy, whose protocol does not depend on the route.
	OfPolicy bool
}

// visibility says what a proxy sees of the traffic to a backend.
type visibility int

const (
	// opaque traffic is forwarded as it is. BackendTLSPolicies do not apply.
	opaque visibility = iota
	// plaintext traffic is encrypted if the backend has a BackendTLSPolicy.
	plaintext
)

// connectionShares returns the backends of a TLSRoute, TCPRoute or UDPRoute.
func (b *Binding) connectionShares(traffic visibility) []v1alpha1.WeightedBackend {
	var shares []v1alpha1.WeightedBackend
	for _, ref := range b.Route.backendRefs {
		shares = append(shares, b.share(ref, traffic))
	}
	return effectiveShares(shares)
}

// share converts a reference. If that is invalid, the share has no backend and its traffic fails.
func (b *Binding) share(ref gwv1.BackendRef, traffic visibility) v1alpha1.WeightedBackend {
	return v1alpha1.WeightedBackend{
		Backend: b.addBackend(ref.BackendObjectReference, traffic),
		Weight:  ptr.Deref(ref.Weight, 1),
	}
}

// effectiveShares removes the shares with weight 0. If none is left, all traffic fails.
func effectiveShares(shares []v1alpha1.WeightedBackend) []v1alpha1.WeightedBackend {
	shares = slices.DeleteFunc(shares, func(share v1alpha1.WeightedBackend) bool { return share.Weight <= 0 })
	if len(shares) == 0 {
		return failingShares()
	}
	return shares
}

// failingShares answers requests with status 500, and refuses connections.
func failingShares() []v1alpha1.WeightedBackend { return []v1alpha1.WeightedBackend{{Weight: 1}} }

// addBackend adds a Service port to the binding and returns its name, or "" if it cannot be used.
func (b *Binding) addBackend(ref gwv1.BackendObjectReference, traffic visibility) string {
	port, problem := b.findPort(ref)
	if problem != nil {
		b.Unresolved = diagnostic.First(b.Unresolved, problem)
		return ""
	}

	name, problem := b.useBackend(Backend{Port: port}, traffic)
	b.Warning = diagnostic.First(problem, b.Warning)
	return name
}

// useBackend adds a Service port to the backends of the route's hub Route, and returns the name by which rules
// refer to it. If the proxy sees the traffic in plaintext, the Service's BackendTLSPolicy applies. An invalid
// policy makes the backend unusable, so that its traffic is never sent unencrypted.
func (b *Binding) useBackend(used Backend, traffic visibility) (string, *diagnostic.Problem) {
	port := used.Port
	name := portName(port.Service, port.Port)
	if used.OfPolicy {
		name += "+auth"
	}

	var tlsPolicy *TLSPolicy
	if traffic == plaintext {
		tlsPolicy = b.usePolicy(port.Service, port.Port.Name)
	}
	if tlsPolicy == nil {
		b.Backends[name] = used
		return name, nil
	}
	if rejected := tlsPolicy.Rejected; rejected != nil {
		return "", diagnostic.Problemf(rejected.Reason, "Service %s gets no traffic because BackendTLSPolicy %s is invalid: %s",
			keyOf(port.Service), tlsPolicy.Name, rejected.Message)
	}

	tls := tlsPolicy.settings
	tls.ClientCertificate = b.Gateway.clientCertificate
	name += "+tls"
	used.Settings.TLS = &tls
	b.Backends[name] = used
	return name, nil
}

func portName(s *v1.Service, port v1.ServicePort) string {
	return fmt.Sprintf("%s:%d", keyOf(s), port.Port)
}

// findPort returns the Service port that ref names, and adds it to the graph.
func (b *Binding) findPort(ref gwv1.BackendObjectReference) (*ServicePort, *diagnostic.Problem) {
	if ptr.Deref(ref.Group, "") != "" || ptr.Deref(ref.Kind, KindService) != KindService {
		return nil, diagnostic.Problemf(gwv1.RouteReasonInvalidKind, "backend %s is not a Service; refer to a Service", ref.Name)
	}
	to := ObjectRef{KindService, targetKey(b.Route, ref.Namespace, ref.Name)}
	if problem := b.graph.checkGrant(b.Route.Kind, b.Route, to); problem != nil {
		return nil, problem
	}
	return b.findServicePort(to, ptr.Deref(ref.Port, 0))
}

// findServicePort returns the Service port that a route's backend or authenticator names, and adds it to the
// graph, so that it gets targets. Unlike findPort, it does not check ReferenceGrants; the caller must have done
// so.
func (b *Binding) findServicePort(to ObjectRef, number int32) (*ServicePort, *diagnostic.Problem) {
	s, problem := b.findService(to)
	if problem != nil {
		return nil, problem
	}
	protocol := v1.ProtocolTCP
	if b.Route.Kind == KindUDPRoute {
		protocol = v1.ProtocolUDP
	}

	reason := gwv1.RouteReasonBackendNotFound
	for _, port := range s.Spec.Ports {
		if port.Port != number {
			continue
		}
		if port.Protocol == protocol {
			return b.graph.addPort(s, port), nil
		}
		reason = gwv1.RouteReasonUnsupportedProtocol
	}
	if IsExternalName(s) && number > 0 { // Such a Service need not list its ports.
		return b.graph.addPort(s, v1.ServicePort{Port: number, Protocol: protocol}), nil
	}
	return nil, diagnostic.Problemf(reason, "Service %s has no %s port %d; add the port, or correct the reference", keyOf(s), protocol, number)
}

// findService returns the Service that a route refers to, or the problem for the route's status. It records the
// dependency even if the Service is missing, so that its creation translates the route again.
func (b *Binding) findService(to ObjectRef) (*v1.Service, *diagnostic.Problem) {
	s := b.graph.useService(b.Route, to)
	if s == nil {
		return nil, diagnostic.Problemf(gwv1.RouteReasonBackendNotFound, "Service %s does not exist; create it, or correct the reference", to.Key)
	}
	if IsExternalName(s) {
		return s, checkExternalName(s)
	}
	return s, nil
}

// IsExternalName reports whether s stands for a DNS name instead of Pods.
func IsExternalName(s *v1.Service) bool { return s.Spec.Type == v1.ServiceTypeExternalName }

// checkExternalName returns a problem if s names another Service. The resolver checks the addresses of others.
func checkExternalName(s *v1.Service) *diagnostic.Problem {
	host := strings.TrimSuffix(s.Spec.ExternalName, ".")
	if strings.HasSuffix(host, ".svc") || strings.HasSuffix(host, ".svc.cluster.local") {
		return diagnostic.Problemf(gwv1.RouteReasonRefNotPermitted,
			"Service %s is an alias of %s; refer to that Service directly, with a ReferenceGrant if it is in another namespace", keyOf(s), host)
	}
	return nil
}

// UsedService is a Service that at least one route refers to.
type UsedService struct {
	// object is nil if the Service does not exist.
	object *v1.Service
	Routes sets.Set[*Route]
	// Ports holds the ports that routes have referred to, by ID.
	Ports map[string]*ServicePort
}

// useService returns a Service, or nil if it does not exist. It records that r depends on the Service, so that a
// change to the Service translates r again. If the translation reads another field of the result, Graph.sameForRoutes
// must compare that field too.
func (gr *Graph) useService(r *Route, ref ObjectRef) *v1.Service {
	used := gr.Services[ref.Key]
	if used == nil {
		used = &UsedService{object: gr.readService(ref.Key), Routes: sets.New[*Route](), Ports: map[string]*ServicePort{}}
		gr.Services[ref.Key] = used
	}

	used.Routes.Insert(r)
	gr.Affected.Insert(ref)
	r.onRemoval(func() {
		used.Routes.Delete(r)
		gr.Affected.Insert(ref)
	})
	return used.object
}

// readService returns nil if the Service does not exist.
func (gr *Graph) readService(key types.NamespacedName) *v1.Service {
	s := &v1.Service{}
	if !gr.Input.Get(ObjectRef{KindService, key}, s) {
		return nil
	}
	return s
}

// AffectedServices returns the entries of gr.Services that are in gr.Affected.
func (gr *Graph) AffectedServices() map[types.NamespacedName]*UsedService {
	found := map[types.NamespacedName]*UsedService{}
	for ref := range gr.Affected {
		if used := gr.Services[ref.Key]; ref.Kind == KindService && used != nil {
			found[ref.Key] = used
		}
	}
	return found
}

// addPort returns the ServicePort that all routes share for a port.
func (gr *Graph) addPort(s *v1.Service, port v1.ServicePort) *ServicePort {
	ports := gr.Services[keyOf(s)].Ports
	id := portName(s, port) + "/" + string(port.Protocol)
	if ports[id] == nil {
		ports[id] = &ServicePort{ID: id, Service: s, Port: port, Routes: sets.New[*Route]()}
	}
	return ports[id]
}

// ServicePort is a port that at least one route refers to.
type ServicePort struct {
	// ID is unique within the cluster.
	ID      string
	Service *v1.Service
	Port    v1.ServicePort
	// Routes holds the attached routes that use the port. Without any, it needs no targets.
	Routes sets.Set[*Route]
	// Refusal is set if the port gets no targets because a node port would bypass the route's restrictions.
	Refusal []diagnostic.Problem
}
