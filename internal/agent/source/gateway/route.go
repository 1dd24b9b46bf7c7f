package gateway

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/regex"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// route is a route of any kind.
type route struct {
	client.Object
	kind       string
	parentRefs []gwv1.ParentReference
	hostnames  []gwv1.Hostname
	// rules holds the rules of an HTTPRoute, or those of a GRPCRoute in the same form.
	rules []gwv1.HTTPRouteRule
	// expressions checks those of rules once for all Gateways.
	expressions regex.Set
	// backendRefs holds the backends of a TLSRoute, TCPRoute or UDPRoute. hasExtraRules is set instead if it
	// has several rules, which the alpha versions allow without saying how to choose one.
	backendRefs   []gwv1.BackendRef
	hasExtraRules bool
	// unreadable is set if the route lacks a field. It then matches its traffic, and refuses all of it.
	unreadable *diagnostic.Problem

	// attachments holds the result for each reference to one of Fairlead's parents.
	attachments []attachment
	// bindings holds the translation for each Gateway among the parents.
	bindings []*binding

	// precedence sorts routes from oldest to newest, and is unique.
	precedence string
	// undo holds the functions that onRemoval was called with.
	undo []func()
	// unsettled is true if the route or one of its listeners had a problem when its status was computed.
	unsettled bool
}

func (r *route) subject() reference { return reference{r.kind, keyOf(r)} }

// onRemoval registers a function that reverts a change to the model. The translation of a route must call
// it for all that it records outside the route, and must not depend on other routes. A nil route stands for
// a Gateway, which stays as long as the model.
func (r *route) onRemoval(undo func()) {
	if r != nil {
		r.undo = append(r.undo, undo)
	}
}

func compareRoutes(a, b *route) int { return cmp.Compare(a.precedence, b.precedence) }

func isRouteKind(kind string) bool {
	return slices.Contains([]string{kindHTTP, kindGRPC, kindTLS, kindTCP, kindUDP}, kind)
}

// attachment is the result of one entry in a route's spec.parentRefs.
type attachment struct {
	ref     gwv1.ParentReference
	binding *binding
	// listeners holds the listeners that accept the route. rejected says why there are none.
	listeners []*listener
	rejected  *diagnostic.Problem
}

// newRoute converts any of the five Gateway API route kinds to the model's common form, or returns nil if o is
// not a route. A TLS, TCP or UDP route with several rules gets no backends, and is marked with hasExtraRules.
func newRoute(o client.Object) *route {
	switch o := o.(type) {
	case *gwv1.HTTPRoute:
		return &route{Object: o, kind: kindHTTP, parentRefs: o.Spec.ParentRefs, hostnames: o.Spec.Hostnames, rules: o.Spec.Rules}
	case *gwv1.GRPCRoute:
		return &route{Object: o, kind: kindGRPC, parentRefs: o.Spec.ParentRefs, hostnames: o.Spec.Hostnames, rules: fromGRPC(o.Spec.Rules)}
	case *gwv1.TLSRoute:
		r := &route{Object: o, kind: kindTLS, parentRefs: o.Spec.ParentRefs, hostnames: o.Spec.Hostnames}
		r.hasExtraRules = len(o.Spec.Rules) > 1
		if len(o.Spec.Rules) == 1 {
			r.backendRefs = o.Spec.Rules[0].BackendRefs
		}
		return r
	case *gwv1.TCPRoute:
		r := &route{Object: o, kind: kindTCP, parentRefs: o.Spec.ParentRefs}
		r.hasExtraRules = len(o.Spec.Rules) > 1
		if len(o.Spec.Rules) == 1 {
			r.backendRefs = o.Spec.Rules[0].BackendRefs
		}
		return r
	case *gwv1.UDPRoute:
		r := &route{Object: o, kind: kindUDP, parentRefs: o.Spec.ParentRefs}
		r.hasExtraRules = len(o.Spec.Rules) > 1
		if len(o.Spec.Rules) == 1 {
			r.backendRefs = o.Spec.Rules[0].BackendRefs
		}
		return r
	}
	return nil
}

// addRoute adds a route to the model, attaches it to the listeners that accept it, and translates it once for each
// Gateway. It also adds a route that has no Fairlead parent, because Fairlead may have to remove old entries from its
// status.
func (m *model) addRoute(r *route) {
	r.precedence = routespec.Precedence(r) + " " + r.kind
	r.unreadable = checkReadable(gwv1.RouteReasonUnsupportedValue, r.kind, r)
	if r.unreadable != nil {
		r.backendRefs = nil
	}

	m.routes[r.subject()] = r
	for _, ref := range r.parentRefs {
		p := m.findParent(r, ref)
		if p == nil {
			continue
		}
		b := r.bindingTo(p.gateway)
		if b == nil {
			b = &binding{model: m, route: r, gateway: p.gateway, backends: map[string]backend{}}
			r.bindings = append(r.bindings, b)
		}
		listeners, rejected := m.selectListeners(r, p, ref)
		r.attachments = append(r.attachments, attachment{ref: ref, binding: b, listeners: listeners, rejected: rejected})
	}

	for _, b := range r.bindings {
		b.translate()
		b.usePorts()
	}
}

// bindingTo returns the translation of r for g, or nil.
func (r *route) bindingTo(g *gateway) *binding {
	for _, b := range r.bindings {
		if b.gateway == g {
			return b
		}
	}
	return nil
}

// selectListeners returns the listeners of p to which r attaches, or why there are none.
func (m *model) selectListeners(r *route, p *parent, ref gwv1.ParentReference) ([]*listener, *diagnostic.Problem) {
	named := listenersWhere(p.listeners, func(l *listener) bool {
		return ptr.Deref(ref.SectionName, l.Name) == l.Name && ptr.Deref(ref.Port, l.Port) == l.Port
	})
	if len(named) == 0 {
		return nil, problemf(gwv1.RouteReasonNoMatchingParent, "%s %s has no such listener; correct sectionName or port", p.kind, keyOf(p))
	}

	allowed := listenersWhere(named, func(l *listener) bool { return m.allowsRoute(l, r) })
	if len(allowed) == 0 {
		return nil, problemf(gwv1.RouteReasonNotAllowedByListeners,
			"the listeners of %s %s do not allow a %s from this namespace; ask its owner to change allowedRoutes", p.kind, keyOf(p), r.kind)
	}

	selected := listenersWhere(allowed, func(l *listener) bool {
		_, found := l.commonHostnames(r.hostnames)
		return found
	})
	if len(selected) == 0 {
		return nil, problemf(gwv1.RouteReasonNoMatchingListenerHostname,
			"no listener of %s %s has one of the hostnames; correct spec.hostnames", p.kind, keyOf(p))
	}
	return selected, nil
}

func listenersWhere(listeners []*listener, keep func(*listener) bool) (kept []*listener) {
	for _, l := range listeners {
		if keep(l) {
			kept = append(kept, l)
		}
	}
	return kept
}

// allowsRoute reports whether l accepts routes with the kind and namespace of r.
func (m *model) allowsRoute(l *listener, r *route) bool {
	if !slices.Contains(l.kinds, gwv1.Kind(r.kind)) {
		return false
	}
	var allowed gwv1.RouteNamespaces
	if l.AllowedRoutes != nil && l.AllowedRoutes.Namespaces != nil {
		allowed = *l.AllowedRoutes.Namespaces
	}
	from := ptr.Deref(allowed.From, gwv1.NamespacesFromSame)
	return m.allowsNamespace(from, allowed.Selector, l.parent.GetNamespace(), r.GetNamespace())
}
