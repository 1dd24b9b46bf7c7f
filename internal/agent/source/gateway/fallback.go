package gateway

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routespec"
	"fairlead.dev/fairlead/internal/translate"
	"k8s.io/apimachinery/pkg/api/equality"
)

// fallback returns the Route to write if the hub rejects next, or nil if there is none. It is current
// without whatever next may have revoked, and refuses the hosts on which next restricts new requests.
// current is nil if the Route does not exist.
func fallback(current, next *v1alpha1.Route) *v1alpha1.Route {
	refusals := newRefusals(current, next)
	if current == nil && len(refusals) == 0 {
		return nil
	}

	// The Route follows its Gateway to another class, because the other Routes do.
	out := &v1alpha1.Route{ObjectMeta: next.ObjectMeta, Spec: *routespec.EmptySpec(&next.Spec)}
	if current != nil {
		out.Spec.VirtualHosts = routespec.RemainingHosts(&current.Spec, &next.Spec)
		out.Spec.Listeners = remainingListeners(current, next)
		out.Spec.Backends = remainingBackends(current, next)
	}
	out.Spec.VirtualHosts = slices.Concat(out.Spec.VirtualHosts, refusals)
	if len(out.Spec.VirtualHosts) > routespec.MaxVirtualHosts {
		// The refusals alone always fit, because next has at least as many virtual hosts.
		out.Spec.VirtualHosts = newRefusals(nil, next)
	}
	return out
}

// newRefusals returns virtual hosts that refuse the hosts on which next restricts requests that current
// does not match. current may be nil.
func newRefusals(current, next *v1alpha1.Route) []v1alpha1.VirtualHost {
	spec := routespec.EmptySpec(&next.Spec)
	if current != nil {
		spec = &current.Spec
	}
	return routespec.Refusals(spec, &next.Spec, translate.Restricted)
}

// remainingListeners returns the listeners of current. One whose settings have changed refuses its clients.
func remainingListeners(current, next *v1alpha1.Route) (listeners []v1alpha1.RouteListener) {
	for _, l := range current.Spec.Listeners {
		isSame := func(other v1alpha1.RouteListener) bool { return equality.Semantic.DeepEqual(other, l) }
		if !slices.ContainsFunc(next.Spec.Listeners, isSame) {
			l = v1alpha1.RouteListener{ListenerReference: l.ListenerReference}
		}
		listeners = append(listeners, l)
	}
	return listeners
}

// remainingBackends returns the backends of current that may still get requests. Requests for others fail.
func remainingBackends(current, next *v1alpha1.Route) (backends []v1alpha1.RouteBackend) {
	if addsRestriction(current, next) {
		return nil
	}
	for _, old := range current.Spec.Backends {
		if slices.ContainsFunc(next.Spec.Backends, func(b v1alpha1.RouteBackend) bool { return b.Name == old.Name }) {
			backends = append(backends, old)
		}
	}
	return backends
}

// addsRestriction reports whether next has a rule that restricts access and that current lacks. It
// compares whole rules, so it needs no change when RouteRule gains a field.
func addsRestriction(current, next *v1alpha1.Route) bool {
	existing := restrictedRules(current)
	for _, rule := range restrictedRules(next) {
		if !slices.ContainsFunc(existing, func(old v1alpha1.RouteRule) bool { return equality.Semantic.DeepEqual(old, rule) }) {
			return true
		}
	}
	return false
}

func restrictedRules(r *v1alpha1.Route) (rules []v1alpha1.RouteRule) {
	for _, host := range r.Spec.VirtualHosts {
		for _, rule := range host.Rules {
			if translate.Restricted(&rule) {
				rules = append(rules, rule)
			}
		}
	}
	return rules
}
