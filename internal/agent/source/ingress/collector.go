package ingress

import (
	"cmp"
	"context"
	"maps"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// recheckInterval is how often the collector rechecks an object that only an Ingress refers to.
const recheckInterval = 10 * time.Second

// collector deletes the LoadBalancers and RouteCertificates that neither a Route nor an Ingress
// needs. Ingresses count because a Route is written last, and can be lost in a hub restore.
type collector struct {
	*adapter
	// deferredUntil is when the pending collection for collectLater starts, or zero.
	deferredUntil time.Time
	// replacedAt holds the time since which no proxy should need each replaced RouteCertificate.
	replacedAt map[syncer.Key]time.Time
}

// A collection reads all Routes, so the changes that rarely leave garbage share one. These are the names
// of the collector's requests.
const (
	collectNow   = "now"
	collectLater = "later"
)

// garbage holds the hub objects for which the collector has not found a user yet.
type garbage struct {
	balancers    map[syncer.Key]*clusterv1.LoadBalancer
	certificates map[syncer.Key]*v1alpha1.RouteCertificate
}

// objects returns the hub's LoadBalancers and RouteCertificates for which the collector has found no user so
// far. It deletes those that remain after all checks.
func (g garbage) objects() []client.Object {
	var objects []client.Object
	for _, balancer := range g.balancers {
		objects = append(objects, balancer)
	}
	for _, certificate := range g.certificates {
		objects = append(objects, certificate)
	}
	return objects
}

func isForIngresses(balancer *clusterv1.LoadBalancer) bool {
	origin := v1alpha1.OriginOf(balancer)
	return origin.Kind == v1alpha1.OriginIngresses && balancer.Name == LoadBalancerName(origin.Name)
}

// controller returns the controller that deletes the hub's LoadBalancers and RouteCertificates that no Route or
// Ingress needs anymore. Ingresses share these objects, so the deletion of one Ingress cannot decide that.
func (c *collector) controller() syncer.Controller {
	return syncer.Controller{
		Name:       "ingress-collector",
		Reconciler: c,
		Workers:    1,
		Watches: []syncer.Watch{
			collectIf(releasesObjects),
			syncer.WatchKind(syncer.Hub, c.collectAfterCertificate),
			collectIf(func(e syncer.WatchEvent[*clusterv1.LoadBalancer]) bool { return isForIngresses(e.Object) }),
		},
	}
}

// collectIf returns a Watch that starts a collection after the relevant events, except status updates.
func collectIf[T syncer.Object](relevant func(syncer.WatchEvent[T]) bool) syncer.Watch {
	return syncer.WatchKind(syncer.Hub, func(_ context.Context, e syncer.WatchEvent[T]) []syncer.Key {
		if !relevant(e) || keepsGeneration(e) || hubname.IsForGateways(e.Object) {
			return nil
		}
		return []syncer.Key{{Name: collectNow}}
	})
}

// releasesObjects reports whether a Route may have stopped using a LoadBalancer or a RouteCertificate.
func releasesObjects(e syncer.WatchEvent[*v1alpha1.Route]) bool {
	if e.Type != syncer.Updated {
		return e.Type != syncer.Created
	}
	keepsCertificates := routespec.Certificates(e.Object).IsSuperset(routespec.Certificates(e.Old))
	return !keepsCertificates || e.Old.Spec.LoadBalancer != e.Object.Spec.LoadBalancer
}

// collectAfterCertificate decides when to look for unused hub objects after a RouteCertificate event. A copy of a
// Secret that an Ingress refers to is probably needed, so its check is deferred and shared with others.
func (c *collector) collectAfterCertificate(ctx context.Context, e syncer.WatchEvent[*v1alpha1.RouteCertificate]) []syncer.Key {
	secret, isCopy := hubname.OriginKey(kindSecret, e.Object)
	switch {
	case !isCopy || e.Gone() || keepsGeneration(e):
		return nil
	case e.Type != syncer.Listed && len(c.users(ctx, kindSecret, secret)) > 0:
		return []syncer.Key{{Name: collectLater}}
	}
	return []syncer.Key{{Name: collectNow}}
}

// deferral returns how long a request for collectLater must still wait.
func (c *collector) deferral() time.Duration {
	if c.deferredUntil.IsZero() {
		c.deferredUntil = time.Now().Add(recheckInterval)
	}
	return time.Until(c.deferredUntil)
}

// Reconcile deletes the LoadBalancers and RouteCertificates that no Route or Ingress needs anymore.
func (c *collector) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	if request.Name == collectLater {
		if wait := c.deferral(); wait > 0 {
			return reconcile.Result{RequeueAfter: wait}, nil
		}
		c.deferredUntil = time.Time{}
	}

	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()

	unused, err := c.listBalancersAndCertificates(ctx)
	if err != nil {
		return reconcile.Result{}, err
	}
	routes, err := syncer.List[*v1alpha1.Route](ctx, c.Hub, &v1alpha1.RouteList{}, client.InNamespace(c.Namespace))
	if err != nil {
		return reconcile.Result{}, err
	}
	certificates := maps.Clone(unused.certificates)
	c.keepForRoutes(unused, routes)
	if len(unused.objects()) == 0 {
		return reconcile.Result{}, nil
	}

	// The collector does not watch Ingresses, so it polls while they alone keep an object.
	recheck := reconcile.Result{RequeueAfter: recheckInterval}
	tenant := c.Defaults.Tenant()
	if tenant == nil {
		return recheck, nil
	}
	if err := c.keepForIngresses(ctx, unused, routes, tenant); err != nil {
		return recheck, err
	}
	c.keepReplaced(unused, certificates, routes)

	_, err = c.writer.Apply(ctx, syncer.Unused(unused.objects()...))
	return recheck, err
}

// listBalancersAndCertificates returns all LoadBalancers and RouteCertificates that the agent has written for
// Ingresses, as candidates for deletion. The caller removes those that are still needed.
func (c *collector) listBalancersAndCertificates(ctx context.Context) (garbage, error) {
	inNamespace := client.InNamespace(c.Namespace)

	balancers, err := syncer.List[*clusterv1.LoadBalancer](ctx, c.Hub, &clusterv1.LoadBalancerList{}, inNamespace)
	if err != nil {
		return garbage{}, err
	}
	maps.DeleteFunc(balancers, func(_ syncer.Key, balancer *clusterv1.LoadBalancer) bool {
		return !isForIngresses(balancer) || balancer.DeletionTimestamp != nil
	})

	certificates, err := syncer.List[*v1alpha1.RouteCertificate](ctx, c.Hub, &v1alpha1.RouteCertificateList{}, inNamespace)
	if err != nil {
		return garbage{}, err
	}
	maps.DeleteFunc(certificates, func(_ syncer.Key, certificate *v1alpha1.RouteCertificate) bool {
		_, isCopy := hubname.OriginKey(kindSecret, certificate)
		return !isCopy
	})

	return garbage{balancers: balancers, certificates: certificates}, nil
}

// keepForRoutes removes the objects that Routes refer to from unused.
func (c *collector) keepForRoutes(unused garbage, routes map[syncer.Key]*v1alpha1.Route) {
	for _, route := range routes {
		delete(unused.balancers, c.HubKey(route.Spec.LoadBalancer))
		for name := range routespec.Certificates(route) {
			delete(unused.certificates, c.HubKey(name))
		}
	}
}

// keepReplaced delays the deletion of an old copy of a Secret after Routes have switched to another copy. It removes
// the old copy from unused until proxies have applied those Routes and have had recheckInterval to finish their
// requests.
func (c *collector) keepReplaced(
	unused garbage, certificates map[syncer.Key]*v1alpha1.RouteCertificate, routes map[syncer.Key]*v1alpha1.Route,
) {
	inUse, inProgress := sets.New[string](), sets.New[string]()
	for _, route := range routes {
		for name := range routespec.Certificates(route) {
			copied := certificates[c.HubKey(name)]
			if copied == nil {
				continue
			}
			inUse.Insert(hubname.OriginOf(copied))
			if routing.WaitsForProxies(route) {
				inProgress.Insert(hubname.OriginOf(copied))
			}
		}
	}

	previous := c.replacedAt
	c.replacedAt = map[syncer.Key]time.Time{}
	for key, copied := range unused.certificates {
		switch origin := hubname.OriginOf(copied); {
		case inProgress.Has(origin):
			delete(unused.certificates, key)
		case inUse.Has(origin):
			c.replacedAt[key] = cmp.Or(previous[key], time.Now())
			if time.Since(c.replacedAt[key]) < recheckInterval {
				delete(unused.certificates, key)
			}
		}
	}
}

// keepForIngresses removes the LoadBalancers and RouteCertificates that served Ingresses need from unused, so that
// they are not deleted. No Route may refer to them yet, because a Route is written last and can be lost in a hub
// restore.
func (c *collector) keepForIngresses(ctx context.Context, unused garbage, routes map[syncer.Key]*v1alpha1.Route, tenant *v1alpha1.Tenant) error {
	classes, err := c.ingressClasses(ctx)
	if err != nil {
		return err
	}
	served, err := c.listServed(ctx, classes)
	if err != nil {
		return err
	}

	for _, ing := range served {
		if ingressnginx.IsCanary(ing) {
			continue // It uses the objects of its main Ingress.
		}
		route := routes[c.HubKey(hubname.IngressRoute(client.ObjectKeyFromObject(ing)))]
		class := classes.of(ing)
		at := class.place(ing.Annotations, route, tenant, c.Defaults)
		if c.refusal(classes, class, at, tenant) != "" {
			// The LoadBalancerClass is unknown, so the IngressClass keeps its addresses in all of them.
			maps.DeleteFunc(unused.balancers, func(_ syncer.Key, balancer *clusterv1.LoadBalancer) bool {
				return v1alpha1.OriginOf(balancer) == class.origin(balancer.Spec.ClassName)
			})
		}
		if at.class == "" {
			continue
		}

		delete(unused.balancers, c.HubKey(at.loadBalancer))
		if secret, ok := class.defaultCertificate(); ok {
			delete(unused.certificates, c.HubKey(hubname.IngressCertificate(secret)))
		}
		copies := ingressnginx.CopiesOf(ing)
		for _, name := range copies {
			delete(unused.certificates, c.HubKey(name))
		}
		for _, secret := range ingressnginx.TLSSecretsOf(ing) {
			delete(unused.certificates, c.HubKey(hubname.IngressCertificate(secret)))
		}
	}
	return nil
}
