package translate

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
)

// httpMode returns the mode of a port, or "" for a layer 4 port.
func httpMode(p clusterv1.Port) lb.Mode {
	if p.Mode == clusterv1.ModeHTTP || p.Mode == clusterv1.ModeHTTPS {
		return lb.Mode(p.Mode)
	}
	return ""
}

// HasHTTPPorts reports whether Routes can attach to l.
func HasHTTPPorts(l *clusterv1.LoadBalancer) bool {
	return slices.ContainsFunc(l.Spec.Ports, func(p clusterv1.Port) bool { return httpMode(p) != "" })
}

// NeedsTargets reports whether l forwards to the targets of its own selector. HTTP ports and ports
// with backends do not.
func NeedsTargets(l *clusterv1.LoadBalancer) bool {
	return len(l.Spec.Ports) == 0 || slices.ContainsFunc(l.Spec.Ports, func(p clusterv1.Port) bool { return httpMode(p) == "" && len(p.Backends) == 0 })
}

// ParentOf returns the LoadBalancer that a Route attaches to. The name is empty if there is none.
func ParentOf(r *v1alpha1.Route, class *v1alpha1.LoadBalancerClass) types.NamespacedName {
	if BackendOfClass(class).Serves.Routes == RoutesWithoutParent {
		return types.NamespacedName{Namespace: v1alpha1.SystemNamespace}
	}
	if r.Spec.LoadBalancer == "" && class != nil && class.Spec.Ingress != nil {
		return types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: class.Spec.Ingress.SharedLoadBalancer}
	}
	return types.NamespacedName{Namespace: r.Namespace, Name: r.Spec.LoadBalancer}
}

// RouteSelects reports whether a backend of a Route selects a TargetGroup of its namespace.
func RouteSelects(r *v1alpha1.Route, g *v1alpha1.TargetGroup) bool {
	return slices.ContainsFunc(r.Spec.Backends, func(b v1alpha1.RouteBackend) bool {
		return labels.SelectorFromSet(b.Selector).Matches(labels.Set(g.Labels))
	})
}

// Route converts a Route. The result is nil if a problem rejects it, unless it still restricts aliases, or
// refuses its hosts because this version lacks a setting.
// class and tenant are nil if they do not exist, and delegations can be nil if there are none. The
// manager and the proxies all call Route, so they agree on the problems.
func Route(r *v1alpha1.Route, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant, delegations func() tenancy.Delegations) (*lb.Route, []lb.Problem) {
	f := &validator{object: lb.ObjectRef{Kind: lb.KindRoute, Namespace: r.Namespace, Name: r.Name}}
	f.validateClassRef(&clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClassName: r.Spec.ClassName}}, class, tenant)
	parent := ParentOf(r, class)
	support := BackendOfClass(class).Serves.Routes
	switch {
	case len(f.problems) > 0:
	case usesListeners(r) && (parent.Namespace != r.Namespace || parent.Name == ""):
		f.reject("spec.loadBalancer", clusterv1.ReasonNotSupported, "listeners need a LoadBalancer in the Route's namespace that Fairlead's proxies serve; use another class")
	case support == RoutesUnsupported:
		f.reject("spec.className", clusterv1.ReasonNotSupported, "load balancer class %q uses neither Fairlead's proxies nor Contour, so it cannot route HTTP requests; use another class", class.Name)
	case support == RoutesWithParent && parent.Name == "":
		f.reject("spec.loadBalancer", clusterv1.ReasonInvalid, "load balancer class %q has no shared load balancer; name a LoadBalancer", class.Name)
	}
	if len(f.problems) > 0 {
		return nil, f.problems
	}

	f.problems = unknownSettings(f.object, r, class, tenant)
	if rejects(f.problems) {
		r = closedRoute(r)
	}

	if delegations == nil {
		delegations = func() tenancy.Delegations { return nil }
	}
	c := &routeConverter{
		validator:   f,
		in:          r,
		tenant:      tenant,
		shared:      parent.Namespace != r.Namespace || support == RoutesWithoutParent,
		delegations: delegations,
		classTLS:    classTLS(class),
		out: &lb.Route{
			Name:         r.Name,
			Precedence:   r.Spec.Precedence,
			Parent:       lb.TenantID(parent.Namespace),
			LoadBalancer: parent.Name,
			Class:        class.Name,
			Backends:     map[lb.PoolID]lb.Backend{},

			PasswordVersions: passwordVersions(r),
		},
	}
	model := c.convert()
	return model, f.problems
}

// PreviewRoute is like Route for a caller that knows neither the class nor the Tenant. It assumes that they
// allow the Route and its hostnames, so its result must not be served.
func PreviewRoute(r *v1alpha1.Route) (*lb.Route, []lb.Problem) {
	c := &routeConverter{
		validator:   &validator{},
		in:          r,
		delegations: func() tenancy.Delegations { return nil },
		out: &lb.Route{
			Name:         r.Name,
			Precedence:   r.Spec.Precedence,
			Parent:       lb.TenantID(r.Namespace),
			LoadBalancer: r.Spec.LoadBalancer,
			Backends:     map[lb.PoolID]lb.Backend{},
		},
	}
	model := c.convert()
	return model, c.problems
}

// RoutePool returns the ID of a backend in the result of Route.
func RoutePool(r *v1alpha1.Route, backend string) lb.PoolID {
	return lb.PoolID(routeKey(r.Name) + "/" + backend)
}
