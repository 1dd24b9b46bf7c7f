package gateway

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/diag"
	v1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// route is a route of any kind. Its rules are in the form of an HTTPRoute's.
type route struct {
	client.Object
	kind      string
	hostnames []gwv1.Hostname
	rules     []gwv1.HTTPRouteRule
	// parents holds the result for each reference to one of Fairlead's parents.
	parents []routeParent
	// bindings holds the translation for each Gateway among the parents.
	bindings []*binding
}

type routeParent struct {
	ref       gwv1.ParentReference
	binding   *binding
	listeners []*listener
	rejected  *diag.Problem
}

// binding is the translation of a route for one Gateway.
type binding struct {
	model   *model
	route   *route
	gateway *gateway
	hosts   []v1alpha1.VirtualHost
	// shares holds the backends of a TCPRoute or UDPRoute.
	shares   []v1alpha1.WeightedBackend
	backends map[string]backend
	// unresolved is the first invalid reference. warning is why a valid one gets no traffic.
	unresolved, warning *diag.Problem
	// dropped describes the rules with unsupported values. rejected is set if there are no others.
	dropped  []string
	rejected *diag.Problem
}

// backend is a Service port as a Route uses it.
type backend struct {
	port *servicePort
	tls  *v1alpha1.BackendTLS
}

// servicePort is a port that at least one route uses.
type servicePort struct {
	service *v1.Service
	port    v1.ServicePort
	id      string
	// resolved is true once Targets is set, which happens after the model is built.
	resolved bool
	routing.Targets
	// retryAt is set if the companion Service cannot be written.
	retryAt time.Time
}

func (b *binding) hubName() string {
	return routing.Hashed(b.route.GetName(), b.route.kind, b.route.GetNamespace(), keyOf(b.gateway))
}

func forwardTo(refs []gwv1.BackendRef) (rule gwv1.HTTPRouteRule) {
	for _, ref := range refs {
		rule.BackendRefs = append(rule.BackendRefs, gwv1.HTTPBackendRef{BackendRef: ref})
	}
	return rule
}

// addRoute adds o if it is a route, even one without parents of Fairlead, whose status may be stale.
func (m *model) addRoute(o client.Object) {
	r := &route{Object: o}
	var refs []gwv1.ParentReference
	switch o := o.(type) {
	case *gwv1.HTTPRoute:
		r.kind, refs, r.hostnames, r.rules = kindHTTP, o.Spec.ParentRefs, o.Spec.Hostnames, o.Spec.Rules
	case *gwv1.GRPCRoute:
		r.kind, refs, r.hostnames, r.rules = kindGRPC, o.Spec.ParentRefs, o.Spec.Hostnames, fromGRPC(o.Spec.Rules)
	case *gwv1.TLSRoute:
		r.kind, refs, r.hostnames = kindTLS, o.Spec.ParentRefs, o.Spec.Hostnames
		for _, rule := range o.Spec.Rules {
			r.rules = append(r.rules, forwardTo(rule.BackendRefs))
		}
	case *gwv1.TCPRoute:
		r.kind, refs = kindTCP, o.Spec.ParentRefs
		for _, rule := range o.Spec.Rules {
			r.rules = append(r.rules, forwardTo(rule.BackendRefs))
		}
	case *gwv1.UDPRoute:
		r.kind, refs = kindUDP, o.Spec.ParentRefs
		for _, rule := range o.Spec.Rules {
			r.rules = append(r.rules, forwardTo(rule.BackendRefs))
		}
	default:
		return
	}
	m.routes = append(m.routes, r)
	for _, ref := range refs {
		if p := m.parent(o, ref); p != nil {
			listeners, rejected := m.selectListeners(r, p, ref)
			r.parents = append(r.parents, routeParent{ref, m.bind(r, p.gateway), listeners, rejected})
		}
	}
	for _, b := range r.bindings {
		b.translate()
	}
}

// bind returns the binding of r to g, and creates it if necessary.
func (m *model) bind(r *route, g *gateway) *binding {
	if r.bindingTo(g) == nil {
		r.bindings = append(r.bindings, &binding{model: m, route: r, gateway: g, backends: map[string]backend{}})
	}
	return r.bindingTo(g)
}

func (r *route) bindingTo(g *gateway) *binding {
	if i := slices.IndexFunc(r.bindings, func(b *binding) bool { return b.gateway == g }); i >= 0 {
		return r.bindings[i]
	}
	return nil
}

// selectListeners returns the listeners of p to which r attaches, or why there are none.
func (m *model) selectListeners(r *route, p *parent, ref gwv1.ParentReference) (selected []*listener, _ *diag.Problem) {
	var named, allowed bool
	for _, l := range p.listeners {
		if ptr.Deref(ref.SectionName, l.Name) != l.Name || ptr.Deref(ref.Port, l.Port) != l.Port {
			continue
		}
		named = true
		namespaces := ptr.Deref(ptr.Deref(l.AllowedRoutes, gwv1.AllowedRoutes{}).Namespaces, gwv1.RouteNamespaces{})
		if !slices.Contains(l.kinds, gwv1.Kind(r.kind)) || !m.allowsNamespace(ptr.Deref(namespaces.From, gwv1.NamespacesFromSame), namespaces.Selector, p.GetNamespace(), r.GetNamespace()) {
			continue
		}
		allowed = true
		if _, ok := l.hostnames(r.hostnames); ok {
			selected = append(selected, l)
		}
	}
	switch {
	case !named:
		return nil, problemf(gwv1.RouteReasonNoMatchingParent, "%s %s has no such listener; correct sectionName or port", p.kind, keyOf(p))
	case !allowed:
		return nil, problemf(gwv1.RouteReasonNotAllowedByListeners, "the listeners of %s %s do not allow a %s from this namespace; ask its owner to change allowedRoutes", p.kind, keyOf(p), r.kind)
	case len(selected) == 0:
		return nil, problemf(gwv1.RouteReasonNoMatchingListenerHostname, "no listener of %s %s has one of the hostnames; correct spec.hostnames", p.kind, keyOf(p))
	}
	return selected, nil
}

// translate converts the rules and attaches them to the selected listeners.
func (b *binding) translate() {
	r := b.route
	var rules []v1alpha1.RouteRule
	var refs []gwv1.HTTPBackendRef
	if r.kind == kindHTTP || r.kind == kindGRPC {
		rules = b.httpRules()
	} else if len(r.rules) > 0 { // The CRDs allow only one.
		refs = r.rules[0].BackendRefs
		b.shares = b.split(refs, false)
	}
	var attached []*listener
	for _, p := range r.parents {
		for _, l := range p.listeners {
			if p.binding != b || slices.Contains(attached, l) {
				continue
			}
			if attached = append(attached, l); b.rejected == nil {
				l.routes = append(l.routes, r)
			}
			if !l.open() || l.invalid != nil || l.layer4() {
				continue
			}
			host := v1alpha1.VirtualHost{Listener: &l.declared.ListenerReference, WildcardDepth: v1alpha1.WildcardAnyLabels, Rules: forListener(rules, l)}
			if host.Hostnames, _ = l.hostnames(r.hostnames); r.kind == kindTLS {
				host.Passthrough = b.split(refs, l.declared.Certificate != "")
			}
			// A TLSRoute can have more hostnames than a virtual host.
			for all := host.Hostnames; len(all) > maxHostnames; host.Hostnames = all {
				host.Hostnames, all = all[:maxHostnames], all[maxHostnames:]
				b.hosts = append(b.hosts, host)
			}
			b.hosts = append(b.hosts, host)
		}
	}
}

// maxHostnames is the limit of a VirtualHost.
const maxHostnames = 16

// split returns at least one share. One without a backend fails its requests or connections.
// decrypted is true if the proxy sees the plaintext, so that BackendTLSPolicies apply.
func (b *binding) split(refs []gwv1.HTTPBackendRef, decrypted bool) (shares []v1alpha1.WeightedBackend) {
	for _, ref := range refs {
		share := v1alpha1.WeightedBackend{Backend: b.backend(ref.BackendObjectReference, decrypted), Weight: ptr.Deref(ref.Weight, 1)}
		for _, f := range ref.Filters {
			share.RequestHeaders = cmp.Or(share.RequestHeaders, headerChanges(f.RequestHeaderModifier))
			share.ResponseHeaders = cmp.Or(share.ResponseHeaders, headerChanges(f.ResponseHeaderModifier))
		}
		if share.Weight > 0 {
			shares = append(shares, share)
		}
	}
	if len(shares) == 0 {
		return []v1alpha1.WeightedBackend{{Weight: 1}}
	}
	return shares
}

// backend adds a Service port to the binding and returns its name, or "" if it cannot be used.
func (b *binding) backend(ref gwv1.BackendObjectReference, decrypted bool) string {
	s, port, problem := b.findPort(ref)
	if problem != nil {
		b.unresolved = cmp.Or(b.unresolved, problem)
		return ""
	}
	name := fmt.Sprintf("%s:%d", keyOf(s), port.Port)
	id := name + "/" + string(port.Protocol)
	if b.model.ports[id] == nil {
		b.model.ports[id] = &servicePort{service: s, port: port, id: id}
	}
	out := backend{port: b.model.ports[id]}
	if decrypted {
		if p := b.model.policyFor(b.gateway, s, port.Name); p != nil && p.rejected != nil {
			b.warning = problemf(p.rejected.Reason, "Service %s gets no traffic because BackendTLSPolicy %s is invalid: %s", keyOf(s), p.Name, p.rejected.Message)
			return ""
		} else if p != nil {
			name, out.tls = name+"+tls", new(p.settings)
			out.tls.ClientCertificate = b.gateway.clientCertificate
		}
	}
	b.backends[name] = out
	return name
}

func (b *binding) findPort(ref gwv1.BackendObjectReference) (s *v1.Service, port v1.ServicePort, _ *diag.Problem) {
	if ptr.Deref(ref.Group, "") != "" || ptr.Deref(ref.Kind, kindService) != kindService {
		return nil, port, problemf(gwv1.RouteReasonInvalidKind, "backend %s is not a Service; refer to a Service", ref.Name)
	}
	to, s := reference{kindService, target(b.route, ref.Namespace, ref.Name)}, &v1.Service{}
	if problem := b.model.checkGrant(b.route.kind, b.route, to); problem != nil {
		return nil, port, problem
	}
	if !b.model.in.get(to, s) {
		return nil, port, problemf(gwv1.RouteReasonBackendNotFound, "Service %s does not exist; create it, or correct the reference", to.key)
	}
	if s.Spec.Type == v1.ServiceTypeExternalName {
		return nil, port, problemf(gwv1.RouteReasonInvalidKind, "Service %s has the type ExternalName, which is not supported; use a Service with a selector or EndpointSlices", to.key)
	}
	number, protocol, reason := ptr.Deref(ref.Port, 0), v1.ProtocolTCP, gwv1.RouteReasonBackendNotFound
	if b.route.kind == kindUDP {
		protocol = v1.ProtocolUDP
	}
	for _, p := range s.Spec.Ports {
		if p.Port == number && p.Protocol == protocol {
			return s, p, nil
		} else if p.Port == number {
			reason = gwv1.RouteReasonUnsupportedProtocol
		}
	}
	return nil, port, problemf(reason, "Service %s has no %s port %d; add the port, or correct the reference", to.key, protocol, number)
}
