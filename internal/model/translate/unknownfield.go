package translate

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// AnnotationUnknownField holds the path of a spec field that a proxy dropped when it decoded a Route or
// LoadBalancer. The proxy sets it on its own copy. The field may restrict access, so the object fails closed.
const AnnotationUnknownField = "fairlead.dev/unknown-field"

func unknownField(o metav1.Object) string { return o.GetAnnotations()[AnnotationUnknownField] }

// rejectUnknownField returns a Problem if the spec of o has a field that this version of the proxy does not know, or
// else nil. This can happen during an upgrade. Ignoring the field would be unsafe, because it could restrict access.
func rejectUnknownField(object lb.ObjectRef, o metav1.Object) []lb.Problem {
	field := unknownField(o)
	if field == "" {
		return nil
	}

	f := &validator{object: object}
	f.reject(field, clusterv1.ReasonNotSupported,
		"a proxy refuses the traffic because its version lacks the setting %s; ask the hub administrator to upgrade it", field)
	return f.problems
}

// closedRoute returns a copy of r that refuses all requests for its hosts, so that no other Route serves
// them without the restrictions of r.
func closedRoute(r *v1alpha1.Route) *v1alpha1.Route {
	r = r.DeepCopy()
	r.Spec.Backends = nil
	r.Spec.UnlistedHosts = nil
	for i := range r.Spec.VirtualHosts {
		host := &r.Spec.VirtualHosts[i]
		host.Passthrough = nil
		host.Rules = []v1alpha1.RouteRule{{DenyHost: true}}
	}

	// A TLS listener without settings refuses connections, but a plain one would serve the attached Routes.
	isPlain := func(l v1alpha1.RouteListener) bool { return len(l.Certificates) == 0 && !l.Passthrough }
	r.Spec.Listeners = slices.DeleteFunc(r.Spec.Listeners, isPlain)
	for i, l := range r.Spec.Listeners {
		r.Spec.Listeners[i] = v1alpha1.RouteListener{ListenerReference: l.ListenerReference}
	}
	return r
}
