package translate

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/labels"
)

// route is the cached translation of a Route.
type route struct {
	object *v1alpha1.Route
	model  *lb.Route
	pools  []*lb.Pool
	uses   usedSelections
	// rejected holds the problems that the manager cannot find itself.
	rejected []lb.Problem
}

// routeKey distinguishes a Route from the LoadBalancers of its namespace.
func routeKey(name string) string { return lb.KindRoute + "/" + name }

// routeName is the inverse of routeKey.
func routeName(key string) string { return strings.TrimPrefix(key, routeKey("")) }

// setRoute updates a Route, or removes it if r is nil. It reports whether the namespace's
// configuration must be rebuilt.
func (n *namespace) setRoute(name string, r *v1alpha1.Route) bool {
	key := routeKey(name)
	old := n.routes[key]
	switch {
	case old == nil && r == nil:
		return false
	case old == nil:
		old = &route{}
		n.routes[key] = old
	case old.object != nil && r != nil && equalRoutes(old.object, r):
		return false
	}
	old.object, n.dirty[key] = r, true
	return true
}

func equalRoutes(a, b *v1alpha1.Route) bool {
	return reflect.DeepEqual(a.Spec, b.Spec) && sameRank(a, b) && skew.SameEffect(a, b)
}

// markRoutesDirty schedules the translation of the Routes that match.
func (b *Builder) markRoutesDirty(match func(*namespace, *v1alpha1.Route) bool) {
	b.delegations = nil
	for _, n := range b.namespaces {
		for key, r := range n.routes {
			if r.object != nil && match(n, r.object) {
				n.dirty[key], b.dirty[n.name] = true, n
			}
		}
	}
}

// syncRoute translates a changed or deleted Route, and records in d what the namespace's next Snapshot must
// change. Unchanged values keep their pointers, so that comparing configurations stays cheap.
func (b *Builder) syncRoute(n *namespace, key string, d *delta) {
	current := n.routes[key]
	next := b.translateRoute(n, current.object)

	if reflect.DeepEqual(next.model, current.model) {
		next.model = current.model
	} else {
		d.routes = true
	}
	if slices.EqualFunc(next.pools, current.pools, (*lb.Pool).Equal) {
		next.pools = current.pools
	} else {
		d.pools = append(d.pools, poolDelta{current.pools, next.pools})
	}
	d.problems = d.problems || !slices.Equal(next.rejected, current.rejected)
	d.updateSelections(n, key, current.uses, next.uses)

	*current = next
	if next.object == nil {
		delete(n.routes, key)
	}
}

// translateRoute returns what admitRoutes has decided to serve of object, which may be nil.
func (b *Builder) translateRoute(n *namespace, object *v1alpha1.Route) route {
	r := route{object: object}
	if object == nil {
		return r
	}
	class := b.classes[object.Spec.ClassName]
	r.model = n.routeBudget.Result(object.Name).Route
	if r.model != nil {
		r.addPools(n, class)
	}
	if b.servesClass(class) {
		ref := lb.ObjectRef{Kind: lb.KindRoute, Namespace: n.name, Name: object.Name}
		r.rejected = append(unknownSettings(ref, object, class, n.tenant), r.uses.unknownSettings(ref)...)
	}
	return r
}

// routeModel converts a Route to its lb form, before the tenant's budget is applied. It returns nil if object is
// nil, is invalid, or is not for this proxy pool.
func (b *Builder) routeModel(n *namespace, object *v1alpha1.Route) *lb.Route {
	if object == nil {
		return nil
	}
	class := b.classes[object.Spec.ClassName]
	if !b.servesClass(class) {
		return nil
	}

	model, _ := Route(object, class, n.tenant, b.currentDelegations) // The manager reports the problems.
	return model
}

func (b *Builder) servesClass(class *v1alpha1.LoadBalancerClass) bool {
	return class != nil && class.Spec.Proxy != nil && class.Spec.Proxy.Pool == b.opts.ProxyPool
}

func (b *Builder) currentDelegations() tenancy.Delegations {
	if b.delegations == nil {
		b.delegations = tenancy.Delegate(maps.Values(b.tenants), maps.Values(b.classes))
	}
	return b.delegations
}

// addPools creates an lb.Pool for each valid backend of the Route, with the targets that the backend selects. It
// records those selections in r.uses, so that a change of targets updates the Route.
func (r *route) addPools(n *namespace, class *v1alpha1.LoadBalancerClass) {
	defaults := defaultsOf(class)
	for _, backend := range r.object.Spec.Backends {
		id := RoutePool(r.object, backend.Name)
		if _, valid := r.model.Backends[id]; !valid {
			continue
		}
		family := ipv4
		if backend.IPFamily == clusterv1.IPv6 {
			family = ipv6
		}
		selection := n.selectionFor(labels.SelectorFromSet(backend.Selector))
		r.uses.add(selection, family)

		port := portNumber(backend.Port)
		check := effectiveCheck(lb.TCP, port, 0, nil, selection.check, validOrNil(defaults.HealthCheck))
		pool := &lb.Pool{
			ID:           id,
			Group:        groupID(family, selection.key),
			Port:         port,
			Hash:         lb.HashFlow,
			FailOpen:     true,
			Check:        forTenant(check, n.name),
			DrainTimeout: capDrain(firstDuration(defaultDrainTimeout, defaults.DrainTimeout), maxDrainTimeout(n.tenant)),
		}
		if backend.SkipProbes {
			skipProbes(pool, nil)
		}
		r.pools = append(r.pools, pool)
	}
}

// routeModels returns the Routes that the namespace serves, sorted by name.
func (n *namespace) routeModels() (out []*lb.Route) {
	for _, r := range n.routes {
		if r.model != nil {
			out = append(out, r.model)
		}
	}
	slices.SortFunc(out, func(a, b *lb.Route) int { return strings.Compare(a.Name, b.Name) })
	return out
}
