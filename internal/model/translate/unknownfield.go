package translate

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/skew"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// unknownSettings returns the problems of a LoadBalancer or Route that result from settings of a newer version, in
// the object itself, its class or its Tenant. class and tenant may be nil. Unlike other problems, these depend on
// the version of the process, so the manager finds its own and each proxy reports its own.
func unknownSettings(ref lb.ObjectRef, o metav1.Object, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) []lb.Problem {
	f := &validator{object: ref}
	f.reportUnknown(skew.UnknownOf(o), "")
	if class != nil {
		f.reportUnknown(skew.UnknownOf(class), " of the LoadBalancerClass")
	}
	if tenant != nil {
		f.reportUnknown(skew.UnknownOf(tenant), " of the Tenant")
	}

	if setting := skew.AgentLacks(o); setting != "" && !rejects(f.problems) {
		f.reject("metadata.annotations", clusterv1.ReasonNotSupported,
			"the traffic is refused because the agent's version lacks %s; ask the cluster's administrator to upgrade the agent", setting)
	}
	return f.problems
}

// LackedSetting returns a problem if no traffic may depend on o, because this process or the agent lacks one of
// its settings. Validate and Route include this check.
func LackedSetting(o metav1.Object) *diagnostic.Problem {
	problems := unknownSettings(lb.ObjectRef{}, o, nil, nil)
	if !rejects(problems) {
		return nil
	}
	last := problems[len(problems)-1]
	return &diagnostic.Problem{Reason: last.Reason, Message: last.Message}
}

// reportUnknown records a problem if a process lacks a setting. owner follows its path in the message.
func (f *validator) reportUnknown(u skew.Unknown, owner string) {
	switch {
	case u.Required != "":
		f.reject(u.Required, clusterv1.ReasonNotSupported,
			"%s refuses the traffic because its version lacks the setting %s%s; ask the hub administrator to upgrade it",
			u.Reader, u.Required, owner)
	case u.Ignored != "":
		f.degrade(u.Ignored, clusterv1.ReasonNotSupported,
			"%s ignores the setting %s%s because its version lacks it; ask the hub administrator to upgrade it",
			u.Reader, u.Ignored, owner)
	}
}

// unknownSettings is like the function of that name, for the TargetGroups that a LoadBalancer or Route selects.
func (u usedSelections) unknownSettings(ref lb.ObjectRef) []lb.Problem {
	f := &validator{object: ref}
	for _, used := range u {
		f.reportUnknown(used.selection.unknown, " of a TargetGroup")
	}
	return slices.Compact(f.sorted())
}

func rejects(problems []lb.Problem) bool {
	return slices.ContainsFunc(problems, func(p lb.Problem) bool { return p.Effect == lb.Rejected })
}

// closedRoute returns a copy of r that refuses all requests for its hosts, so that no other Route serves
// them without the restrictions of r.
func closedRoute(r *v1alpha1.Route) *v1alpha1.Route {
	r = r.DeepCopy()
	r.Spec.Backends = nil
	r.Spec.UnlistedHosts = nil
	for i := range r.Spec.VirtualHosts {
		host := &r.Spec.VirtualHosts[i]
		host.Rejected = true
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
