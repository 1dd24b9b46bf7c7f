package gateway

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/translate"
	"k8s.io/apimachinery/pkg/api/equality"
)

// fallback returns the Route to write if the hub rejects next. It is current without whatever next may
// have revoked, so that a rejected update does not leave anything open.
func fallback(current, next *v1alpha1.Route) *v1alpha1.Route {
	out := &v1alpha1.Route{ObjectMeta: next.ObjectMeta, Spec: current.Spec}

	// A listener whose settings have changed refuses its clients.
	out.Spec.Listeners = nil
	for _, l := range current.Spec.Listeners {
		if !slices.Contains(next.Spec.Listeners, l) {
			l = v1alpha1.RouteListener{ListenerReference: l.ListenerReference}
		}
		out.Spec.Listeners = append(out.Spec.Listeners, l)
	}

	// Requests for a backend that is not in the list fail.
	out.Spec.Backends = nil
	if addsRestriction(current, next) {
		return out
	}
	for _, old := range current.Spec.Backends {
		if slices.ContainsFunc(next.Spec.Backends, func(b v1alpha1.RouteBackend) bool { return b.Name == old.Name }) {
			out.Spec.Backends = append(out.Spec.Backends, old)
		}
	}
	return out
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
