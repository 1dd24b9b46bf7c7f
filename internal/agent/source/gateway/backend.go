package gateway

import (
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// backend is a Service port as a Route uses it.
type backend struct {
	port *servicePort
	tls  *v1alpha1.BackendTLS
	// balancing is from a RoutePolicy, or nil.
	balancing *v1alpha1.Balancing
	// hasBalancedCopy is true if some rules use a copy of the backend with balancing instead.
	hasBalancedCopy bool
	// ofPolicy is true for the authenticator of a RoutePolicy, whose protocol does not depend on the route.
	ofPolicy bool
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
func (b *binding) connectionShares(traffic visibility) []v1alpha1.WeightedBackend {
	var shares []v1alpha1.WeightedBackend
	for _, ref := range b.route.backendRefs {
		shares = append(shares, b.share(ref, traffic))
	}
	return effectiveShares(shares)
}

// share converts a reference. If that is invalid, the share has no backend and its traffic fails.
func (b *binding) share(ref gwv1.BackendRef, traffic visibility) v1alpha1.WeightedBackend {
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
func (b *binding) addBackend(ref gwv1.BackendObjectReference, traffic visibility) string {
	port, problem := b.findPort(ref)
	if problem != nil {
		b.unresolved = firstProblem(b.unresolved, problem)
		return ""
	}

	name, problem := b.useBackend(backend{port: port}, traffic)
	b.warning = firstProblem(problem, b.warning)
	return name
}

// useBackend adds a Service port to the backends of the route's hub Route, and returns the name by which rules
// refer to it. If the proxy sees the traffic in plaintext, the Service's BackendTLSPolicy applies. An invalid
// policy makes the backend unusable, so that its traffic is never sent unencrypted.
func (b *binding) useBackend(used backend, traffic visibility) (string, *diagnostic.Problem) {
	port := used.port
	name := portName(port.service, port.port)
	if used.ofPolicy {
		name += "+auth"
	}

	var tlsPolicy *policy
	if traffic == plaintext {
		tlsPolicy = b.usePolicy(port.service, port.port.Name)
	}
	if tlsPolicy == nil {
		b.backends[name] = used
		return name, nil
	}
	if rejected := tlsPolicy.rejected; rejected != nil {
		return "", problemf(rejected.Reason, "Service %s gets no traffic because BackendTLSPolicy %s is invalid: %s",
			keyOf(port.service), tlsPolicy.Name, rejected.Message)
	}

	tls := tlsPolicy.settings
	tls.ClientCertificate = b.gateway.clientCertificate
	name += "+tls"
	used.tls = &tls
	b.backends[name] = used
	return name, nil
}

func portName(s *v1.Service, port v1.ServicePort) string {
	return fmt.Sprintf("%s:%d", keyOf(s), port.Port)
}

// findPort returns the Service port that ref names, and adds it to the model.
func (b *binding) findPort(ref gwv1.BackendObjectReference) (*servicePort, *diagnostic.Problem) {
	if ptr.Deref(ref.Group, "") != "" || ptr.Deref(ref.Kind, kindService) != kindService {
		return nil, problemf(gwv1.RouteReasonInvalidKind, "backend %s is not a Service; refer to a Service", ref.Name)
	}
	to := reference{kindService, targetKey(b.route, ref.Namespace, ref.Name)}
	if problem := b.model.checkGrant(b.route.kind, b.route, to); problem != nil {
		return nil, problem
	}
	return b.findServicePort(to, ptr.Deref(ref.Port, 0))
}

// findServicePort returns the Service port that a route's backend or authenticator names, and adds it to the
// model, so that it gets targets. Unlike findPort, it does not check ReferenceGrants; the caller must have done
// so.
func (b *binding) findServicePort(to reference, number int32) (*servicePort, *diagnostic.Problem) {
	s, problem := b.findService(to)
	if problem != nil {
		return nil, problem
	}
	protocol := v1.ProtocolTCP
	if b.route.kind == kindUDP {
		protocol = v1.ProtocolUDP
	}

	reason := gwv1.RouteReasonBackendNotFound
	for _, port := range s.Spec.Ports {
		if port.Port != number {
			continue
		}
		if port.Protocol == protocol {
			return b.model.addPort(s, port), nil
		}
		reason = gwv1.RouteReasonUnsupportedProtocol
	}
	if isExternalName(s) && number > 0 { // Such a Service need not list its ports.
		return b.model.addPort(s, v1.ServicePort{Port: number, Protocol: protocol}), nil
	}
	return nil, problemf(reason, "Service %s has no %s port %d; add the port, or correct the reference", keyOf(s), protocol, number)
}

// findService returns the Service that a route refers to, or the problem for the route's status. It records the
// dependency even if the Service is missing, so that its creation translates the route again.
func (b *binding) findService(to reference) (*v1.Service, *diagnostic.Problem) {
	s := b.model.useService(b.route, to)
	if s == nil {
		return nil, problemf(gwv1.RouteReasonBackendNotFound, "Service %s does not exist; create it, or correct the reference", to.key)
	}
	if isExternalName(s) {
		return s, checkExternalName(s)
	}
	return s, nil
}

func isExternalName(s *v1.Service) bool { return s.Spec.Type == v1.ServiceTypeExternalName }

// checkExternalName returns a problem if s names another Service. The resolver checks the addresses of others.
func checkExternalName(s *v1.Service) *diagnostic.Problem {
	host := strings.TrimSuffix(s.Spec.ExternalName, ".")
	if strings.HasSuffix(host, ".svc") || strings.HasSuffix(host, ".svc.cluster.local") {
		return problemf(gwv1.RouteReasonRefNotPermitted,
			"Service %s is an alias of %s; refer to that Service directly, with a ReferenceGrant if it is in another namespace", keyOf(s), host)
	}
	return nil
}

// usedService is a Service that at least one route refers to.
type usedService struct {
	// object is nil if the Service does not exist.
	object *v1.Service
	routes sets.Set[*route]
	// ports holds the ports that routes have referred to, by ID.
	ports map[string]*servicePort
}

// useService returns a Service, or nil if it does not exist. It records that r depends on the Service, so that a
// change to the Service translates r again. If the translation reads another field of the result, model.sameForRoutes
// must compare that field too.
func (m *model) useService(r *route, ref reference) *v1.Service {
	used := m.services[ref.key]
	if used == nil {
		used = &usedService{object: m.readService(ref.key), routes: sets.New[*route](), ports: map[string]*servicePort{}}
		m.services[ref.key] = used
	}

	used.routes.Insert(r)
	m.affected.Insert(ref)
	r.onRemoval(func() {
		used.routes.Delete(r)
		m.affected.Insert(ref)
	})
	return used.object
}

// readService returns nil if the Service does not exist.
func (m *model) readService(key syncer.Key) *v1.Service {
	s := &v1.Service{}
	if !m.in.get(reference{kindService, key}, s) {
		return nil
	}
	return s
}

func (m *model) affectedServices() map[syncer.Key]*usedService {
	found := map[syncer.Key]*usedService{}
	for subject := range m.affected {
		if used := m.services[subject.key]; subject.kind == kindService && used != nil {
			found[subject.key] = used
		}
	}
	return found
}

// addPort returns the servicePort that all routes share for a port.
func (m *model) addPort(s *v1.Service, port v1.ServicePort) *servicePort {
	ports := m.services[keyOf(s)].ports
	id := portName(s, port) + "/" + string(port.Protocol)
	if ports[id] == nil {
		ports[id] = &servicePort{id: id, service: s, port: port, routes: sets.New[*route]()}
	}
	return ports[id]
}
