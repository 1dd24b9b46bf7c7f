package ingress

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// prepareBackendTLS reads the Secret that the annotation proxy-ssl-secret names. Proxies verify the backends with its
// ca.crt, and present its client certificate if it has one. If the Secret is unusable, it records the cause in
// p.Refusals.
func (b *builder) prepareBackendTLS(ctx context.Context, p *ingressnginx.Prepared, namespace string, needs *ingressnginx.Needs) error {
	const annotation = "proxy-ssl-secret"
	if needs.BackendCASecret == "" {
		return nil
	}
	secret, err := b.readCASecret(ctx, p, annotation, namespace, needs.BackendCASecret)
	if err != nil || secret == nil {
		return err
	}
	key := syncer.Key{Namespace: secret.Namespace, Name: secret.Name}

	// This omits private keys and anything else that ca.crt may contain.
	bundle, invalid := translate.CABundle(string(secret.Data[secretcopy.CAKey]))
	if invalid != nil {
		p.Refusals[annotation] = fmt.Sprintf("names Secret %s, whose ca.crt %v", key.Name, invalid)
		return nil
	}
	if len(bundle) > v1alpha1.MaxCABundle || len(bundle)*len(ingressnginx.ServiceBackends(b.ingress)) > routespec.MaxRulesBytes {
		p.Refusals[annotation] = "names a Secret whose ca.crt is too large to repeat for each backend; remove some certificates"
		return nil
	}
	p.BackendTLS = &v1alpha1.BackendTLS{ServerName: needs.BackendServerName, CABundle: bundle}
	if len(secret.Data[v1.TLSCertKey]) == 0 {
		return nil
	}

	name := hubname.IngressClientCertificate(key)
	current, err := syncer.Get[*v1alpha1.RouteCertificate](ctx, b.hub, b.HubKey(name))
	if err != nil {
		return err
	}
	origin := hubname.OriginFor(kindSecret, key)
	desired, invalid := secretcopy.Certificate(name, origin, secret, current)
	if invalid != nil {
		desired = secretcopy.Previous(current, origin)
		if desired == nil {
			p.Refusals[annotation] = fmt.Sprintf("names Secret %s, which %v", key.Name, invalid)
			return nil
		}
		b.problems.Add(feedback.ReasonInvalidCertificate, "The backends get the previous client certificate because Secret %s %v", key.Name, invalid)
	}
	p.BackendTLS.ClientCertificate = name
	b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Desired: desired, Current: current})
	return nil
}

const needsPodTargets = "a node port chooses another Pod for each connection; set the annotation " +
	v1alpha1.AnnotationTargetType + " to Pod, join with --tunnel, or remove the affinity"

// checkAffinity records a refusal in p if the Ingress requests session affinity for a Service that is reached through
// a node port. kube-proxy chooses the Pod there, so the proxies cannot keep a client on one Pod.
func (b *builder) checkAffinity(ctx context.Context, p *ingressnginx.Prepared, affinity *v1alpha1.Affinity) error {
	if affinity == nil {
		return nil
	}
	annotation := "affinity"
	if affinity.Cookie == nil {
		annotation = "upstream-hash-by"
	}

	for _, name := range slices.Sorted(maps.Values(ingressnginx.ServiceBackends(b.ingress))) {
		svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, syncer.Key{Namespace: b.key.Namespace, Name: name})
		if err != nil {
			return err
		}
		if svc == nil || svc.Spec.Type == v1.ServiceTypeExternalName {
			continue
		}
		if targetType, _ := targettype.Of(svc, b.targetType(), nil); targetType != v1alpha1.TargetTypePod {
			p.Refusals[annotation] = fmt.Sprintf("cannot work for Service %s, as %s", name, needsPodTargets)
			return nil
		}
	}
	return nil
}

// prepareMirror adds a backend for m, the server in the annotation mirror-target, which gets a copy of each request.
// An unusable server causes only a warning. A canary reuses the backend in mainRoute, the Route of its main Ingress,
// which may be nil.
func (b *builder) prepareMirror(ctx context.Context, p *ingressnginx.Prepared, mainRoute *v1alpha1.Route, m ingressnginx.Server) error {
	if m.Host == "" {
		return nil
	}
	if ingressnginx.IsCanary(b.ingress) {
		p.Borrow(mainRoute, ingressnginx.MirrorBackend)
		return nil
	}

	b.refreshHostsLater()
	backend, problem, err := b.resolveHost(ctx, ingressnginx.MirrorBackend, m.Host, m.Port)
	if err != nil {
		return err
	}
	if problem != "" {
		b.problems.Add(feedback.ReasonInvalidBackend,
			"Requests are not mirrored to the server in %smirror-target because %s", ingressnginx.Prefix, problem)
		return nil
	}

	backend.Name = ingressnginx.MirrorBackend
	backend.Protocol = m.Protocol()
	p.Backends = append(p.Backends, backend)
	return nil
}

// prepareFallback adds a backend for the Service in the annotation default-backend, and records which Services of the
// Ingress have no ready endpoints, so that it can answer in their place. An unusable Service causes only a warning. A
// canary reuses the backend in mainRoute, which may be nil.
func (b *builder) prepareFallback(
	ctx context.Context, p *ingressnginx.Prepared, main *networkingv1.Ingress, mainRoute *v1alpha1.Route, name string,
) error {
	if name == "" {
		return nil
	}
	svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, syncer.Key{Namespace: main.Namespace, Name: name})
	if err != nil {
		return err
	}
	if svc == nil || len(svc.Spec.Ports) == 0 {
		b.reportUnusableFallback(fmt.Sprintf("Service %.63s does not exist or has no port; correct it", name))
		return nil
	}

	if ingressnginx.IsCanary(b.ingress) {
		p.Borrow(mainRoute, ingressnginx.FallbackBackend)
	} else {
		backend, problem, err := b.resolveNamedService(ctx, ingressnginx.FallbackBackend, svc, svc.Spec.Ports[0].Port)
		if err != nil {
			return err
		}
		if problem != "" {
			b.reportUnusableFallback(problem)
			return nil
		}
		backend.Name = ingressnginx.FallbackBackend
		p.Backends = append(p.Backends, backend)
	}

	idle, err := b.idleServices(ctx, main, name)
	if err != nil {
		return err
	}
	if idle.Has(name) {
		b.reportUnusableFallback(fmt.Sprintf("Service %s has no ready endpoints; check its Pods", name))
	}
	p.Fallback = ingressnginx.PreparedFallback{Ready: p.Has(ingressnginx.FallbackBackend) && !idle.Has(name), Idle: idle}
	return nil
}

func (b *builder) reportUnusableFallback(causeAndFix string) {
	b.problems.Add(feedback.ReasonInvalidBackend, "The annotation %sdefault-backend has no effect because %s", ingressnginx.Prefix, causeAndFix)
}

// prepareClassBackend adds a backend for the Service in spec.defaultBackend of the IngressClass's parameters. If that
// Service is unusable or has no ready endpoints, it only warns. A canary reuses the backend in mainRoute, the Route
// of its main Ingress, which may be nil.
func (b *builder) prepareClassBackend(ctx context.Context, p *ingressnginx.Prepared, mainRoute *v1alpha1.Route) error {
	ref := b.class.spec.DefaultBackend
	if ref == nil {
		return nil
	}
	if ingressnginx.IsCanary(b.ingress) {
		p.Borrow(mainRoute, ingressnginx.ClassBackend)
		return nil
	}

	const format = "The default backend of IngressClass %s has no effect because "
	key := syncer.Key{Namespace: ref.Namespace, Name: ref.Name}
	svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, key)
	if err != nil {
		return err
	}
	if svc == nil || len(svc.Spec.Ports) == 0 {
		b.problems.Add(feedback.ReasonInvalidBackend, format+"Service %s does not exist or has no port; correct it", b.class.Name, key)
		return nil
	}

	backend, problem, err := b.resolveNamedService(ctx, ingressnginx.ClassBackend, svc, svc.Spec.Ports[0].Port)
	if err != nil {
		return err
	}
	idle, err := b.idleServices(ctx, &networkingv1.Ingress{ObjectMeta: svc.ObjectMeta}, svc.Name)
	if err != nil {
		return err
	}

	switch {
	case problem != "":
		b.problems.Add(feedback.ReasonInvalidBackend, format+"%s", b.class.Name, problem)
	case idle.Has(svc.Name):
		b.problems.Add(feedback.ReasonInvalidBackend, format+"Service %s has no ready endpoints; check its Pods", b.class.Name, key)
	default:
		backend.Name = ingressnginx.ClassBackend
		p.Backends = append(p.Backends, backend)
	}
	return nil
}

// idleServices returns the Services that exist but have no ready endpoints, among the backends of ing and the
// default backend named other. A default backend answers in place of such a Service, but only if it has ready
// endpoints itself.
func (r *adapter) idleServices(ctx context.Context, ing *networkingv1.Ingress, other string) (sets.Set[string], error) {
	names := sets.New(other)
	for _, name := range ingressnginx.ServiceBackends(ing) {
		names.Insert(name)
	}

	idle := sets.New[string]()
	for name := range names {
		key := syncer.Key{Namespace: ing.Namespace, Name: name}
		svc, err := syncer.Get[*v1.Service](ctx, r.Tenant, key)
		if err != nil {
			return nil, err
		}
		if svc == nil || svc.Spec.Type == v1.ServiceTypeExternalName {
			continue
		}

		endpoints, err := podtargets.SlicesOf(ctx, r.Tenant, svc)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(endpoints, hasReadyEndpoint) {
			idle.Insert(name)
		}
	}
	return idle, nil
}

// backendsWithoutPods returns the Service ports of a canary Ingress that do not exist or have no ready Pod. The
// translation needs them so that the canary does not take requests from its main Ingress that it cannot answer.
func (b *builder) backendsWithoutPods(ctx context.Context) (sets.Set[networkingv1.IngressServiceBackend], error) {
	idle := sets.New[networkingv1.IngressServiceBackend]()
	for ref := range ingressnginx.ServicePorts(b.ingress) {
		key := syncer.Key{Namespace: b.key.Namespace, Name: ref.Name}
		svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, key)
		if err != nil {
			return nil, err
		}
		if svc != nil && svc.Spec.Type == v1.ServiceTypeExternalName {
			continue
		}
		if _, problem := findPort(svc, ref.Port); problem != "" {
			idle.Insert(ref)
			continue
		}

		endpoints, err := podtargets.SlicesOf(ctx, b.Tenant, svc)
		if err != nil {
			return nil, err
		}
		if routing.PodState(svc, endpoints) != syncer.PodsUnknown && !slices.ContainsFunc(endpoints, hasReadyEndpoint) {
			idle.Insert(ref)
		}
	}
	return idle, nil
}

func hasReadyEndpoint(slice discoveryv1.EndpointSlice) bool {
	return slices.ContainsFunc(slice.Endpoints, func(e discoveryv1.Endpoint) bool { return ptr.Deref(e.Conditions.Ready, true) })
}
