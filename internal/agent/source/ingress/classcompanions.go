package ingress

// All Ingresses of a class use its authenticator and its default backend. The companions of those Services
// record a single user, so that adding or deleting an Ingress does not change them.

import (
	"context"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// classUser stands for all IngressClasses. Unlike an Ingress, it has no namespace.
func classUser() syncer.Key { return syncer.Key{Name: "ingressclasses"} }

func isClassCompanion(svc *v1.Service) bool {
	return svc != nil && svc.Labels[v1alpha1.LabelCompanionOf] != "" && slices.Contains(routing.CompanionUsers(svc), classUser())
}

// classCompanionController releases the companions that the IngressClasses no longer need.
func (r *adapter) classCompanionController() syncer.Controller {
	companions := syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1.Service]) []syncer.Key {
		if !isClassCompanion(e.Object) {
			return nil
		}
		return []syncer.Key{client.ObjectKeyFromObject(e.Object)}
	})
	return syncer.Controller{
		Name:       "ingress-class-companions",
		Reconciler: reconcile.Func(r.releaseClassCompanion),
		Workers:    1,
		Watches:    []syncer.Watch{companions},
	}
}

// releaseClassCompanion handles an extra NodePort Service (companion) that the agent created for the authenticator or
// default backend of an IngressClass. It polls until neither a class nor a proxy needs the companion, and then
// removes the classes from its users.
func (r *adapter) releaseClassCompanion(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()

	companion, err := syncer.Get[*v1.Service](ctx, r.Tenant, request.NamespacedName)
	if err != nil || !isClassCompanion(companion) {
		return reconcile.Result{}, err
	}
	needed, err := r.classesNeed(ctx, companion)
	if err != nil {
		return reconcile.Result{}, err
	}
	if needed {
		return reconcile.Result{RequeueAfter: recheckInterval}, nil
	}
	return reconcile.Result{}, r.resolver.ReleaseUser(ctx, request.NamespacedName, classUser())
}

// classesNeed reports whether companion, an extra NodePort Service for the authenticator or default backend of
// an IngressClass, must stay. That is the case if a class needs it or has unread parameters, or if a proxy may
// still use its node port.
func (r *adapter) classesNeed(ctx context.Context, companion *v1.Service) (bool, error) {
	classes, err := r.ingressClasses(ctx)
	if err != nil {
		return false, err
	}
	svc, err := syncer.Get[*v1.Service](ctx, r.Tenant, syncer.Key{Namespace: companion.Namespace, Name: companion.Labels[v1alpha1.LabelCompanionOf]})
	if err != nil {
		return false, err
	}
	for _, class := range classes {
		if class.pending || class.mayHaveParameters || svc != nil && r.usesNodePort(ctx, class, svc, companion) {
			return true, nil
		}
	}

	routes, err := syncer.List[*v1alpha1.Route](ctx, r.Hub, &v1alpha1.RouteList{}, client.InNamespace(r.Namespace))
	if err != nil {
		return false, err
	}
	usesCompanion := func(backend v1alpha1.RouteBackend) bool {
		return backend.NodePort && slices.ContainsFunc(companion.Spec.Ports, func(p v1.ServicePort) bool { return p.NodePort == backend.Port })
	}
	for _, route := range routes {
		if !hubname.IsForGateways(route) && (routing.WaitsForProxies(route) || slices.ContainsFunc(route.Spec.Backends, usesCompanion)) {
			return true, nil
		}
	}
	return false, nil
}

// usesNodePort reports whether class has Ingresses, and they reach the port of companion in svc through a node port.
func (r *adapter) usesNodePort(ctx context.Context, class *ingressClass, svc, companion *v1.Service) bool {
	isUsed := func(port v1.ServicePort) bool { return slices.Contains(class.portsOf(svc), port.Port) }
	targetType, _ := targettype.Of(svc, class.targetType(r.Env), nil)
	return targetType != v1alpha1.TargetTypePod && slices.ContainsFunc(companion.Spec.Ports, isUsed) && len(r.members(ctx, class, "")) > 0
}

// portsOf returns the ports of svc that are the authenticator or the default backend of c.
func (c *ingressClass) portsOf(svc *v1.Service) (ports []int32) {
	key := client.ObjectKeyFromObject(svc)

	authenticator := ingressnginx.NeedsOf(ingressnginx.WithDefaults(&networkingv1.Ingress{}, c.spec)).Authenticator
	if named, _ := ingressnginx.ServiceNamedBy(authenticator.Host); named == key {
		ports = append(ports, authenticator.Port)
	}
	if ref := c.spec.DefaultBackend; ref != nil && ref.Namespace == key.Namespace && ref.Name == key.Name && len(svc.Spec.Ports) > 0 {
		ports = append(ports, svc.Spec.Ports[0].Port)
	}
	return ports
}
