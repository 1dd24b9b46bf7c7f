package gatewaygraph

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/regex"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Route is a route of any kind.
type Route struct {
	Object
	Kind       string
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

	// Attachments holds the result for each reference to one of Fairlead's parents.
	Attachments []Attachment
	// Bindings holds the translation for each Gateway among the parents.
	Bindings []*Binding

	// precedence sorts routes from oldest to newest, and is unique.
	precedence string
	// undo holds the functions that onRemoval was called with.
	undo []func()
}

// Ref returns the key of r in Graph.Routes.
func (r *Route) Ref() ObjectRef { return ObjectRef{r.Kind, keyOf(r)} }

// onRemoval registers a function that reverts a change to the graph. The translation of a route must call
// it for all that it records outside the route, and must not depend on other routes. A nil route stands for
// a Gateway, which stays as long as the graph.
func (r *Route) onRemoval(undo func()) {
	if r != nil {
		r.undo = append(r.undo, undo)
	}
}

func compareRoutes(a, b *Route) int { return cmp.Compare(a.precedence, b.precedence) }

// IsRouteKind reports whether kind is one of the five kinds of routes.
func IsRouteKind(kind string) bool {
	return slices.Contains([]string{KindHTTPRoute, KindGRPCRoute, KindTLSRoute, KindTCPRoute, KindUDPRoute}, kind)
}

// Attachment is the result of one entry in a route's spec.parentRefs.
type Attachment struct {
	Ref     gwv1.ParentReference
	Binding *Binding
	// Listeners holds the listeners that accept the route. Rejected says why there are none.
	Listeners []*Listener
	Rejected  *diagnostic.Problem
}

// newRoute converts any of the five Gateway API route kinds to the graph's common form, or returns nil if o is
// not a route. A TLS, TCP or UDP route with several rules gets no backends, and is marked with hasExtraRules.
func newRoute(o Object) *Route {
	switch o := o.(type) {
	case *gwv1.HTTPRoute:
		return &Route{Object: o, Kind: KindHTTPRoute, parentRefs: o.Spec.ParentRefs, hostnames: o.Spec.Hostnames, rules: o.Spec.Rules}
	case *gwv1.GRPCRoute:
		return &Route{Object: o, Kind: KindGRPCRoute, parentRefs: o.Spec.ParentRefs, hostnames: o.Spec.Hostnames, rules: fromGRPC(o.Spec.Rules)}
	case *gwv1.TLSRoute:
		r := &Route{Object: o, Kind: KindTLSRoute, parentRefs: o.Spec.ParentRefs, hostnames: o.Spec.Hostnames}
		r.hasExtraRules = len(o.Spec.Rules) > 1
		if len(o.Spec.Rules) == 1 {
			r.backendRefs = o.Spec.Rules[0].BackendRefs
		}
		return r
	case *gwv1.TCPRoute:
		r := &Route{Object: o, Kind: KindTCPRoute, parentRefs: o.Spec.ParentRefs}
		r.hasExtraRules = len(o.Spec.Rules) > 1
		if len(o.Spec.Rules) == 1 {
			r.backendRefs = o.Spec.Rules[0].BackendRefs
		}
		return r
	case *gwv1.UDPRoute:
		r := &Route{Object: o, Kind: KindUDPRoute, parentRefs: o.Spec.ParentRefs}
		r.hasExtraRules = len(o.Spec.Rules) > 1
		if len(o.Spec.Rules) == 1 {
			r.backendRefs = o.Spec.Rules[0].BackendRefs
		}
		return r
	}
	return nil
}

// addRoute adds a route to the graph, attaches it to the listeners that accept it, and translates it once for each
// Gateway. It also adds a route that has no Fairlead parent, because Fairlead may have to remove old entries from its
// status.
func (gr *Graph) addRoute(r *Route) {
	r.precedence = routespec.Precedence(r) + " " + r.Kind
	r.unreadable = checkReadable(gwv1.RouteReasonUnsupportedValue, r.Kind, r)
	if r.unreadable != nil {
		r.backendRefs = nil
	}

	gr.Routes[r.Ref()] = r
	for _, ref := range r.parentRefs {
		p := gr.findParent(r, ref)
		if p == nil {
			continue
		}
		b := r.BindingTo(p.Gateway)
		if b == nil {
			b = &Binding{graph: gr, Route: r, Gateway: p.Gateway, Backends: map[string]Backend{}}
			r.Bindings = append(r.Bindings, b)
		}
		listeners, rejected := gr.selectListeners(r, p, ref)
		r.Attachments = append(r.Attachments, Attachment{Ref: ref, Binding: b, Listeners: listeners, Rejected: rejected})
	}

	for _, b := range r.Bindings {
		b.translate()
		b.usePorts()
	}
}

// BindingTo returns the translation of r for g, or nil.
func (r *Route) BindingTo(g *Gateway) *Binding {
	for _, b := range r.Bindings {
		if b.Gateway == g {
			return b
		}
	}
	return nil
}

// selectListeners returns the listeners of p to which r attaches, or why there are none.
func (gr *Graph) selectListeners(r *Route, p *Parent, ref gwv1.ParentReference) ([]*Listener, *diagnostic.Problem) {
	named := listenersWhere(p.Listeners, func(l *Listener) bool {
		return ptr.Deref(ref.SectionName, l.Name) == l.Name && ptr.Deref(ref.Port, l.Port) == l.Port
	})
	if len(named) == 0 {
		return nil, diagnostic.Problemf(gwv1.RouteReasonNoMatchingParent, "%s %s has no such listener; correct sectionName or port", p.Kind, keyOf(p))
	}

	allowed := listenersWhere(named, func(l *Listener) bool { return gr.allowsRoute(l, r) })
	if len(allowed) == 0 {
		return nil, diagnostic.Problemf(gwv1.RouteReasonNotAllowedByListeners,
			"the listeners of %s %s do not allow a %s from this namespace; ask its owner to change allowedRoutes", p.Kind, keyOf(p), r.Kind)
	}

	selected := listenersWhere(allowed, func(l *Listener) bool {
		_, found := l.commonHostnames(r.hostnames)
		return found
	})
	if len(selected) == 0 {
		return nil, diagnostic.Problemf(gwv1.RouteReasonNoMatchingListenerHostname,
			"no listener of %s %s has one of the hostnames; correct spec.hostnames", p.Kind, keyOf(p))
	}
	return selected, nil
}

func listenersWhere(listeners []*Listener, keep func(*Listener) bool) (kept []*Listener) {
	for _, l := range listeners {
		if keep(l) {
			kept = append(kept, l)
		}
	}
	return kept
}

// allowsRoute reports whether l accepts routes with the kind and namespace of r.
func (gr *Graph) allowsRoute(l *Listener, r *Route) bool {
	if !slices.Contains(l.Kinds, gwv1.Kind(r.Kind)) {
		return false
	}
	var allowed gwv1.RouteNamespaces
	if l.AllowedRoutes != nil && l.AllowedRoutes.Namespaces != nil {
		allowed = *l.AllowedRoutes.Namespaces
	}
	from := ptr.Deref(allowed.From, gwv1.NamespacesFromSame)
	return gr.allowsNamespace(from, allowed.Selector, l.Parent.GetNamespace(), r.GetNamespace())
}
