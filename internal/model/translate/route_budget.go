package translate

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
)

// RouteMemory returns the bytes that the Routes of a namespace can occupy in a proxy. t may be nil.
func RouteMemory(t *v1alpha1.Tenant) int64 {
	if t == nil || t.Spec.Quota == nil || t.Spec.Quota.RouteMemoryMiB == nil {
		return budget.DefaultBytes
	}
	return int64(*t.Spec.Quota.RouteMemoryMiB) << 20
}

// RouteCandidate returns the input of budget.Admission for r. model is the result of Route. own is the
// LoadBalancer that spec.loadBalancer names, or nil.
func RouteCandidate(r *v1alpha1.Route, model *lb.Route, own *clusterv1.LoadBalancer) budget.Candidate {
	ports := httpPorts(own)
	if r.Spec.LoadBalancer == "" || model.LoadBalancer == "" {
		// The hub administrator chooses the ports of a shared address, so tenants pay for the usual two.
		ports = budget.Ports{Plain: 1, TLS: 1}
	}
	return budget.Candidate{
		Route:     model,
		Ports:     ports,
		Standing:  standingOf(r),
		Created:   r.CreationTimestamp.Time,
		Namespace: v1alpha1.OriginOf(r).Namespace,
	}
}

// standingOf tells budget admission whether a Route is not admitted yet, was admitted in its current generation, or
// has been edited since it was admitted.
func standingOf(r *v1alpha1.Route) budget.Standing {
	switch r.Status.AdmittedGeneration {
	case 0:
		return budget.Waiting
	case r.Generation:
		return budget.Unchanged
	default:
		return budget.Edited
	}
}

// sameRank reports whether two versions of a Route have the same claim to the budget.
func sameRank(a, b *v1alpha1.Route) bool {
	return standingOf(a) == standingOf(b) && a.CreationTimestamp.Equal(&b.CreationTimestamp)
}

// httpPorts counts the HTTP and HTTPS ports, addresses and source ranges of l, which multiply the memory that its
// Routes cost Envoy. It returns the zero value if l is nil or has no HTTP ports.
func httpPorts(l *clusterv1.LoadBalancer) (ports budget.Ports) {
	if l == nil || !HasHTTPPorts(l) {
		return ports
	}
	for _, p := range l.Spec.Ports {
		switch httpMode(p) {
		case lb.ModeHTTP:
			ports.Plain++
		case lb.ModeHTTPS:
			ports.TLS++
		}
	}

	ports.SourceRanges = len(l.Spec.SourceRanges)
	ports.Addresses = max(len(l.Spec.IPFamilies), 1)
	if l.Spec.IPFamilyPolicy != "" && l.Spec.IPFamilyPolicy != clusterv1.SingleStack {
		ports.Addresses = 2
	}
	return ports
}

// loadBalancerNamed returns nil if the namespace has no such LoadBalancer.
func (n *namespace) loadBalancerNamed(name string) *clusterv1.LoadBalancer {
	if l := n.loadBalancers[name]; l != nil {
		return l.object
	}
	return nil
}

// markRoutesOfChangedPorts schedules the Routes whose cost changes if next replaces the named LoadBalancer.
func (n *namespace) markRoutesOfChangedPorts(name string, next *clusterv1.LoadBalancer) {
	if httpPorts(n.loadBalancerNamed(name)) == httpPorts(next) {
		return
	}
	for key, r := range n.routes {
		if r.object != nil && r.object.Spec.LoadBalancer == name {
			n.dirty[key] = true
		}
	}
}

// admitRoutes decides which Routes of a namespace fit the tenant's budget in Envoy, before they are
// translated. A change to one Route can admit or displace others, so it marks those as dirty too.
func (b *Builder) admitRoutes(n *namespace) {
	n.routeBudget.SetLimit(RouteMemory(n.tenant))
	for key := range n.dirty {
		r := n.routes[key]
		if r == nil {
			continue
		}

		model := b.routeModel(n, r.object)
		if model == nil {
			n.routeBudget.Delete(routeName(key))
			continue
		}
		n.routeBudget.Set(RouteCandidate(r.object, model, n.loadBalancerNamed(r.object.Spec.LoadBalancer)))
	}

	for _, name := range n.routeBudget.Decide() {
		n.dirty[routeKey(name)] = true
	}
}
