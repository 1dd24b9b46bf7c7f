package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// resolveBackends resolves the Services that a translated Ingress names to the backends of its Route, sorted by
// name. It omits unusable ones with a warning, and their requests get status 503.
func (b *builder) resolveBackends(ctx context.Context, t *ingressnginx.Result) ([]v1alpha1.RouteBackend, error) {
	var backends []v1alpha1.RouteBackend
	for _, name := range slices.Sorted(maps.Keys(t.Services)) {
		backend, err := b.resolveBackend(ctx, name, t.Services[name])
		if err != nil {
			return nil, err
		}
		if backend.Port == 0 {
			continue
		}

		if backend.NodePort && t.NeedsPodTargets {
			b.problems.Add(feedback.ReasonInvalidBackend, "Requests for Service %s get status 503 because %s", name, needsPodTargets)
			continue
		}

		backend = t.Backend(name, backend)
		if backend.NodePort && routespec.AvoidsBusyPods(backend.Balancing) {
			const format = "The annotation %sload-balance has no effect on Service %s, because kube-proxy chooses the Pod behind " +
				"a node port; set the annotation %s to Pod on the Service, or join with --tunnel"
			b.problems.Add(feedback.ReasonSettingIgnored, format, ingressnginx.Prefix, t.Services[name].Name, v1alpha1.AnnotationTargetType)
		}
		backends = append(backends, backend)
	}
	return backends, nil
}

// checkPods warns about the backend Services in b.podless, whose node ports lead to no ready Pod, once that has
// lasted for syncer.ReportDelay. If all backends are affected, it also keeps the Ingress from being reported as
// ready. backends is from resolveBackends.
func (b *builder) checkPods(backends []v1alpha1.RouteBackend) {
	if len(b.podless) == 0 {
		b.podlessTime.Stop(b.key)
		return
	}
	b.lacksPods = len(b.podless) >= len(backends)

	if wait := syncer.ReportDelay - b.podlessTime.Start(b.key); wait > 0 {
		b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, wait)
		return
	}
	b.problems = append(b.problems, noReadyPods(b.podless))
}

// reportNodePortBypass warns if a backend behind an access restriction has a node port. Only the proxies
// enforce the restriction, so a client that reaches the Nodes can avoid it.
func (b *builder) reportNodePortBypass(backends []v1alpha1.RouteBackend) {
	services := sets.New[string]()
	for _, backend := range backends {
		if service, hasNodePort := b.nodePortServices[backend.Name]; hasNodePort && b.protected.Has(backend.Name) {
			services.Insert(service)
		}
	}
	if warning := routespec.NodePortBypass(services); warning != nil {
		b.problems = append(b.problems, *warning)
	}
}

// resolveBackend returns the backend for a Service port, which has no port if it cannot be used. If the
// Service has no usable node port, it creates or updates a companion: an extra NodePort Service in the
// tenant cluster, through which the proxies reach the same Pods.
func (b *builder) resolveBackend(ctx context.Context, name string, ref networkingv1.IngressServiceBackend) (v1alpha1.RouteBackend, error) {
	svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, syncer.Key{Namespace: b.key.Namespace, Name: ref.Name})
	if err != nil {
		return v1alpha1.RouteBackend{}, err
	}
	if svc != nil && svc.Spec.Type == v1.ServiceTypeExternalName {
		return b.resolveExternalName(ctx, name, svc, ref.Port)
	}
	port, problem := findPort(svc, ref.Port)
	if problem != "" {
		b.problems.Add(feedback.ReasonInvalidBackend, "Requests for Service %s get status 503 because %s", name, problem)
		return v1alpha1.RouteBackend{}, nil
	}

	targets, err := b.resolve(ctx, name, b.newRequest(svc, port))
	if err != nil {
		return v1alpha1.RouteBackend{}, err
	}
	if targets.Backend.NodePort && targets.Pods == syncer.PodsMissing && len(targets.Problems) == 0 {
		b.podless = append(b.podless, ref.Name)
	}
	b.useTargets(targets)
	return targets.Backend, nil
}

// newRequest asks for the targets of a Service port. The Ingress owns the companion, if one is needed.
func (b *builder) newRequest(svc *v1.Service, port v1.ServicePort) routing.Request {
	return routing.Request{
		Service:    svc,
		Port:       port,
		TargetType: b.targetType(),
		Origin:     hubname.OriginFor(kindIngress, b.key),
		Groups:     b.groups,
		Suffix:     "ingress",
		Owner: metav1.OwnerReference{
			APIVersion: networkingv1.SchemeGroupVersion.String(),
			Kind:       kindIngress,
			Name:       b.ingress.Name,
			UID:        b.ingress.UID,
		},
	}
}

// resolve returns the targets for the named backend. It returns none, with a problem, if the backend is behind an
// access restriction and the Tenant forbids the node port through which clients could avoid that restriction.
func (b *builder) resolve(ctx context.Context, name string, request routing.Request) (routing.Targets, error) {
	if b.protected.Has(name) {
		if refusal := targettype.RefuseNodePort(b.Defaults.Tenant(), request.Service, request.Port, request.TargetType); refusal != nil {
			return routing.Targets{Problems: refusal}, nil
		}
	}

	targets, err := b.resolver.Resolve(ctx, request)
	if targets.Backend.NodePort || request.Port.NodePort != 0 {
		b.nodePortServices[name] = request.Service.Name
	}
	return targets, err
}

// findPort returns the port that ref selects in svc, which may be nil, or else the cause and fix.
func findPort(svc *v1.Service, ref networkingv1.ServiceBackendPort) (_ v1.ServicePort, problem string) {
	if svc == nil {
		return v1.ServicePort{}, "the Service does not exist; create it, or correct the Ingress"
	}
	if svc.Spec.Type == v1.ServiceTypeExternalName {
		return v1.ServicePort{}, "that has the type ExternalName; use its external name directly"
	}

	for _, port := range svc.Spec.Ports {
		selected := port.Port == ref.Number || (ref.Name != "" && port.Name == ref.Name)
		if selected && port.Protocol == v1.ProtocolTCP {
			return port, ""
		}
	}
	return v1.ServicePort{}, "the Service has no such TCP port; add the port, or correct the Ingress"
}

// targetType returns the target type for the Services that do not select one.
func (b *builder) targetType() v1alpha1.TargetType {
	// The annotation means the same on an Ingress as on a Service.
	asService := &v1.Service{ObjectMeta: b.ingress.ObjectMeta}
	targetType, invalid := targettype.Of(asService, b.Defaults.TargetType(), nil)
	for _, p := range invalid {
		b.problems.Add(p.Reason, "The annotation %s of Ingress %s is invalid: %s", v1alpha1.AnnotationTargetType, b.key.Name, p.Message)
	}
	if b.Tunneled() {
		return targettype.Tunnel // It also overrides the annotations of Services.
	}
	return targetType
}

// useTargets adds a resolved backend to the plan for the Ingress: its warnings, the TargetGroups to write, and
// the objects that must not be deleted as unused. If its node port is not open yet, it also records how long an
// update of the Route, or the first address in the Ingress's status, must wait.
func (b *builder) useTargets(targets routing.Targets) {
	for _, p := range targets.Problems {
		b.problems.Add(p.Reason, "%s", p.Message)
	}

	b.backends = append(b.backends, targets.Readiness())
	b.companions.Insert(targets.Companion)
	b.podSets.Insert(targets.PodSet)
	b.set.Dependencies = append(b.set.Dependencies, targets.Changes...)
	b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, targets.RequeueAfter)

	if targets.NodePort != nil {
		b.nodePorts[targets.Backend.Port] = targets.NodePort
	}
	if gainsNodePort(b.route, targets.Backend.Port) {
		b.nodePortWait = max(b.nodePortWait, b.KubeProxyWait(targets.NodePort))
	}
	if len(ingresspatch.ShownAddresses(b.ingress)) == 0 {
		b.addressWait = max(b.addressWait, b.KubeProxyWait(targets.NodePort))
		b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, b.addressWait)
	}
}

// gainsNodePort reports whether an update of route, which may be nil, would send requests that work now to a node
// port that route does not use yet. Such an update waits until the port is open.
func gainsNodePort(route *v1alpha1.Route, port int32) bool {
	if route == nil {
		return false
	}
	if len(route.Spec.Backends) == 0 {
		// A canary with the weight 0 has no hosts, so its main Ingress serves the requests.
		return len(route.Spec.VirtualHosts) == 0
	}
	return !routing.UsesNodePort(route, port)
}

// companionOwners returns the Ingresses that use svc if it is a companion: a NodePort Service that the
// agent creates for a backend without a usable node port. The agent reconciles those Ingresses when
// the companion changes, and indexes companions by them for releaseCompanions.
//
// Ingresses in the companion's namespace are its owners. Owner references cannot cross namespaces, so
// annotations record the other users. One of those can be classUser, which stands for the
// IngressClasses and is not an Ingress.
func companionOwners(svc metav1.Object) []syncer.Key {
	if svc.GetLabels()[v1alpha1.LabelCompanionOf] == "" {
		return nil
	}

	keys := slices.DeleteFunc(routing.CompanionUsers(svc), func(user syncer.Key) bool { return user == classUser() })
	for _, owner := range svc.GetOwnerReferences() {
		if owner.Kind == kindIngress {
			keys = append(keys, syncer.Key{Namespace: svc.GetNamespace(), Name: owner.Name})
		}
	}
	return keys
}

// releaseCompanions frees the node ports that ing no longer needs. It removes ing from the owners of its
// companions, the NodePort Services that the agent creates for backends, except those named in keep. A
// companion that has no other owner is deleted.
func (r *adapter) releaseCompanions(ctx context.Context, ing *networkingv1.Ingress, keep sets.Set[string]) error {
	ownedByIngress := client.MatchingFields{ownerIndex: client.ObjectKeyFromObject(ing).String()}
	companions, err := syncer.List[*v1.Service](ctx, r.Tenant, &v1.ServiceList{}, ownedByIngress)
	if err != nil {
		return err
	}

	var errs []error
	for key, companion := range companions {
		switch {
		case keep.Has(companion.Name) || companion.DeletionTimestamp != nil:
		case key.Namespace == ing.Namespace:
			errs = append(errs, r.resolver.Release(ctx, key, kindIngress, ing.Name))
		default:
			errs = append(errs, r.resolver.ReleaseUser(ctx, key, client.ObjectKeyFromObject(ing)))
		}
	}
	return errors.Join(errs...)
}

// podGroups returns the cached TargetGroups of an Ingress, sorted by name.
func (r *adapter) podGroups(ctx context.Context, key syncer.Key) ([]v1alpha1.TargetGroup, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace), client.MatchingFields{ownerIndex: key.String()}); err != nil {
		return nil, fmt.Errorf("listing TargetGroups of Ingress %s: %w", key, err)
	}
	slices.SortFunc(list.Items, func(a, b v1alpha1.TargetGroup) int { return cmp.Compare(a.Name, b.Name) })
	return list.Items, nil
}
