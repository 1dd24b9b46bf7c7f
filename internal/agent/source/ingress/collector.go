package ingress

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// recheckInterval is how often the collector rechecks an object that only an Ingress refers to.
const recheckInterval = 10 * time.Second

// collector deletes the LoadBalancers and RouteCertificates that neither a Route nor an Ingress
// needs. Ingresses count because a Route is written last, and can be lost in a hub restore.
type collector struct{ *adapter }

func isForIngresses(l *clusterv1.LoadBalancer) bool {
	class, ok := strings.CutPrefix(l.Annotations[v1alpha1.AnnotationOrigin], loadBalancerOrigin)
	return ok && l.Name == LoadBalancerName(class)
}

// collectIf returns a Watch that starts a collection after the relevant events, except status updates.
func collectIf[T syncer.Object](relevant func(syncer.WatchEvent[T]) bool) syncer.Watch {
	return syncer.WatchKind(syncer.Hub, func(_ context.Context, e syncer.WatchEvent[T]) []syncer.Key {
		if !relevant(e) || e.Type == syncer.Updated && e.Old.GetGeneration() == e.Object.GetGeneration() {
			return nil
		}
		return []syncer.Key{{Name: "all"}}
	})
}

func (c collector) controller() syncer.Controller {
	return syncer.Controller{Name: "ingress-collector", Reconciler: c, Workers: 1, Watches: []syncer.Watch{
		collectIf(func(e syncer.WatchEvent[*v1alpha1.Route]) bool { return e.Type != syncer.Created }),
		collectIf(func(e syncer.WatchEvent[*v1alpha1.RouteCertificate]) bool { return !e.Gone() }),
		collectIf(func(e syncer.WatchEvent[*clusterv1.LoadBalancer]) bool { return isForIngresses(e.Object) }),
	}}
}

func (c collector) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()
	in := client.InNamespace(c.Namespace)
	balancers, err1 := syncer.List[*clusterv1.LoadBalancer](ctx, c.Hub, &clusterv1.LoadBalancerList{}, in)
	certificates, err2 := syncer.List[*v1alpha1.RouteCertificate](ctx, c.Hub, &v1alpha1.RouteCertificateList{}, in)
	routes, err3 := syncer.List[*v1alpha1.Route](ctx, c.Hub, &v1alpha1.RouteList{}, in)
	if err := errors.Join(err1, err2, err3); err != nil {
		return reconcile.Result{}, err
	}
	maps.DeleteFunc(balancers, func(_ syncer.Key, l *clusterv1.LoadBalancer) bool {
		return !isForIngresses(l) || l.DeletionTimestamp != nil
	})
	maps.DeleteFunc(certificates, func(_ syncer.Key, cert *v1alpha1.RouteCertificate) bool {
		_, copied := routing.Origin(kindSecret, cert)
		return !copied
	})
	for _, route := range routes {
		delete(balancers, c.HubKey(route.Spec.LoadBalancer))
		for _, h := range route.Spec.VirtualHosts {
			delete(certificates, c.HubKey(h.Certificate))
		}
	}
	if len(balancers)+len(certificates) == 0 {
		return reconcile.Result{}, nil
	}
	again := reconcile.Result{RequeueAfter: recheckInterval}
	tenant := c.Defaults.Tenant()
	if tenant == nil {
		return again, nil
	}
	served, err := c.servedIngresses(ctx)
	if err != nil {
		return again, err
	}
	for _, ing := range slices.DeleteFunc(served, isCanary) {
		route := routes[c.HubKey(RouteName(client.ObjectKeyFromObject(ing)))]
		at := place(ing.Annotations, route, tenant, c.Defaults)
		if at.class == "" {
			continue
		}
		delete(balancers, c.HubKey(at.loadBalancer))
		for _, key := range secretsOf(ing) {
			delete(certificates, c.HubKey(CertificateName(key)))
		}
	}
	var unused syncer.Objects
	for _, l := range balancers {
		unused.Obsolete = append(unused.Obsolete, l)
	}
	for _, cert := range certificates {
		unused.Obsolete = append(unused.Obsolete, cert)
	}
	_, err = c.writer.Apply(ctx, unused)
	return again, err
}
