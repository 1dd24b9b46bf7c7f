package ingress

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

const (
	// ownerIndex indexes companion Services and TargetGroups by their Ingresses' namespace/name.
	ownerIndex = "ingress"
	// referenceIndex indexes Ingresses by the result of references.
	referenceIndex = "references"
	// aliasIndex indexes ExternalName Services by the namespace/name of the Service that they name.
	aliasIndex = "aliasOf"
)

// nameReference finds the Ingresses with this name in all namespaces. They compete for a hostname.
func nameReference(name string) string { return "name/" + name }

// canaryReference finds the canaries in a namespace. Any other Ingress there may be their main Ingress.
func canaryReference(namespace string) string { return "canary/" + namespace }

// references returns the values under which referenceIndex lists an Ingress: its name, class and hosts, and the
// Services, Secrets and ConfigMaps that it uses. Watch handlers look these up to find the Ingresses that a change
// affects.
func references(o client.Object) []string {
	ing := o.(*networkingv1.Ingress)
	refs := []string{nameReference(ing.Name), classReference(className(ing))}
	if ingressnginx.IsCanary(ing) {
		refs = append(refs, canaryReference(ing.Namespace))
		for _, host := range ingressnginx.RuleHosts(ing) {
			refs = append(refs, canaryHostReference(host))
		}
	}

	for _, key := range ingressnginx.ServicesOf(ing) {
		refs = append(refs, hubname.OriginFor(kindService, key))
	}
	for _, key := range ingressnginx.SecretsOf(ing) {
		refs = append(refs, hubname.OriginFor(kindSecret, key))
	}
	for _, key := range ingressnginx.ConfigMapsOf(ing) {
		refs = append(refs, hubname.OriginFor(kindConfigMap, key))
	}
	for _, host := range ingressnginx.AuthenticatorHosts(ing) {
		refs = append(refs, authenticatorReference(host))
	}
	return append(refs, hostReferences(ing)...)
}

func companionOwnerNames(svc client.Object) []string {
	var names []string
	for _, key := range companionOwners(svc) {
		names = append(names, key.String())
	}
	return names
}

func aliasedServiceNames(svc client.Object) []string {
	key, _ := ingressnginx.ServiceNamedBy(strings.TrimSuffix(svc.(*v1.Service).Spec.ExternalName, "."))
	if key.Name == "" {
		return nil
	}
	return []string{key.String()}
}

// Watches returns the cache indexes and the watches that reconcile an Ingress when something that it depends on
// changes, such as its class, Services, Secrets, hub objects or other Ingresses. syncer.Loop itself enqueues an
// Ingress when it or its Route changes.
func (r *adapter) Watches() []syncer.Watch {
	return append(routing.HostIndexes(),
		syncer.IndexValues(syncer.Tenant, &networkingv1.Ingress{}, referenceIndex, references),
		syncer.IndexValues(syncer.Tenant, &v1.Service{}, ownerIndex, companionOwnerNames),
		syncer.IndexValues(syncer.Tenant, &v1.Service{}, aliasIndex, aliasedServiceNames),
		syncer.Index(syncer.Hub, &v1alpha1.TargetGroup{}, ownerIndex, ingressOf),
		syncer.IndexValues(syncer.Hub, &v1alpha1.Route{}, claimIndex, routeClaims),
		syncer.IndexValues(syncer.Hub, &v1alpha1.Route{}, nodePortIndex, usedNodePorts),

		watchChanges(r.affectedByIngressClass),
		r.watchParameters(func(ctx context.Context) []syncer.Key { return r.listKeys(ctx) }),
		watchChanges(r.affectedByIngress),
		r.watchIngresses(r.affectedByClaims),
		r.watchIngresses(r.affectedByNeighbor),
		r.watchIngresses(r.affectedByAuthURL),
		watchChanges(r.affectedByService),
		watchChanges(r.affectedByEndpointSlice),
		watchChanges(r.affectedBySecret),
		watchChanges(r.affectedByConfigMap),
		podtargets.WatchPods(r.Env, r.affectedByEndpointSlice),
		routing.WatchHostAddresses(r.Env, usersOfGroup),

		syncer.WatchWritten(r.writer, affectedByTargetGroup),
		syncer.WatchWrittenContext(r.writer, r.affectedByCertificate),
		syncer.WatchWrittenContext(r.writer, r.affectedByLoadBalancer),
		syncer.WatchKind(syncer.Hub, r.affectedByRoute),
		syncer.WatchSource(source.Channel(r.Defaults.SettingsChanged(), handler.EnqueueRequestsFromMapFunc(r.affectedBySettings))),
	)
}

// watchChanges watches a kind in the tenant cluster. It skips the initial list, because all
// Ingresses are reconciled at startup.
func watchChanges[T syncer.Object](affected func(context.Context, T) []syncer.Key) syncer.Watch {
	return syncer.WatchKind(syncer.Tenant, func(ctx context.Context, e syncer.WatchEvent[T]) []syncer.Key {
		if e.Type == syncer.Listed {
			return nil
		}
		return affected(ctx, e.Object)
	})
}

func (r *adapter) affectedByIngressClass(ctx context.Context, _ *networkingv1.IngressClass) []syncer.Key {
	return r.listKeys(ctx)
}

func (r *adapter) affectedByIngress(ctx context.Context, ing *networkingv1.Ingress) []syncer.Key {
	namesakes := r.referring(ctx, nameReference(ing.Name))
	canaries := r.referring(ctx, canaryReference(ing.Namespace))
	return slices.Concat(namesakes, canaries, r.canariesOf(ctx, ingressnginx.RuleHosts(ing)))
}

func (r *adapter) affectedByService(ctx context.Context, svc *v1.Service) []syncer.Key {
	// A companion stands for the Service in its label.
	name := cmp.Or(svc.Labels[v1alpha1.LabelCompanionOf], svc.Name)
	users := r.serviceUsers(ctx, syncer.Key{Namespace: svc.Namespace, Name: name})
	return append(users, companionOwners(svc)...)
}

func (r *adapter) affectedByEndpointSlice(ctx context.Context, slice *discoveryv1.EndpointSlice) []syncer.Key {
	var keys []syncer.Key
	for _, name := range routing.ServicesOfSlice(ctx, r.Tenant, slice) {
		keys = append(keys, r.serviceUsers(ctx, syncer.Key{Namespace: slice.Namespace, Name: name})...)
	}
	return keys
}

func (r *adapter) affectedBySecret(ctx context.Context, secret *v1.Secret) []syncer.Key {
	return r.users(ctx, kindSecret, client.ObjectKeyFromObject(secret))
}

func usersOfGroup(group *v1alpha1.TargetGroup) []syncer.Key {
	if key, ok := ingressOf(group); ok {
		return []syncer.Key{key}
	}
	return nil
}

func affectedByTargetGroup(e syncer.WatchEvent[*v1alpha1.TargetGroup]) []syncer.Key {
	return e.Owners(ingressOf)
}

func (r *adapter) affectedByCertificate(ctx context.Context, e syncer.WatchEvent[*v1alpha1.RouteCertificate]) []syncer.Key {
	secret, isCopy := hubname.OriginKey(kindSecret, e.Object)
	if !isCopy || e.Type == syncer.Listed {
		return nil
	}
	return r.users(ctx, kindSecret, secret)
}

func (r *adapter) affectedByLoadBalancer(ctx context.Context, e syncer.WatchEvent[*clusterv1.LoadBalancer]) []syncer.Key {
	if !isForIngresses(e.Object) || e.Type == syncer.Listed || keepsGeneration(e) {
		return nil
	}
	return r.listKeys(ctx)
}

// affectedByRoute returns the canaries, which follow the class and the generated hostname in the Route
// of their main Ingress. The Loop itself reconciles the Route's own Ingress.
func (r *adapter) affectedByRoute(ctx context.Context, e syncer.WatchEvent[*v1alpha1.Route]) []syncer.Key {
	owner, ok := ingressOf(e.Object)
	if !ok || e.Type == syncer.Listed {
		return nil
	}

	// A canary in another namespace must also learn that its main Ingress has dropped their host.
	hosts := slices.Concat(hostnames(e.Old), hostnames(e.Object))
	return append(r.referring(ctx, canaryReference(owner.Namespace)), r.canariesOf(ctx, hosts)...)
}

func (r *adapter) affectedBySettings(ctx context.Context, _ client.Object) []reconcile.Request {
	var requests []reconcile.Request
	for _, key := range r.listKeys(ctx) {
		requests = append(requests, reconcile.Request{NamespacedName: key})
	}
	return requests
}

// keepsGeneration reports whether e is an update of only the status or the metadata.
func keepsGeneration[T syncer.Object](e syncer.WatchEvent[T]) bool {
	return e.Type == syncer.Updated && e.Old.GetGeneration() == e.Object.GetGeneration()
}

// users returns the Ingresses that refer to an object, and the canaries that may inherit from them.
func (r *adapter) users(ctx context.Context, kind string, object syncer.Key) []syncer.Key {
	reference := hubname.OriginFor(kind, object)
	keys := append(r.referring(ctx, reference), r.inheriting(ctx, reference, object.Namespace)...)
	if len(keys) == 0 {
		return nil
	}
	return append(keys, r.referring(ctx, canaryReference(object.Namespace))...)
}

// serviceUsers is like users for a Service. It includes the users of ExternalName Services that name it.
func (r *adapter) serviceUsers(ctx context.Context, svc syncer.Key) []syncer.Key {
	aliases, err := syncer.List[*v1.Service](ctx, r.Tenant, &v1.ServiceList{}, client.MatchingFields{aliasIndex: svc.String()})
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("failed to list the ExternalName Services that a change affects", "err", err)
	}

	keys := r.users(ctx, kindService, svc)
	for alias := range aliases {
		keys = append(keys, r.users(ctx, kindService, alias)...)
	}
	return keys
}

func (r *adapter) referring(ctx context.Context, reference string) []syncer.Key {
	return r.listKeys(ctx, client.MatchingFields{referenceIndex: reference})
}

// listKeys returns the keys of the matching Ingresses. A watch handler cannot return an error.
func (r *adapter) listKeys(ctx context.Context, opts ...client.ListOption) []syncer.Key {
	all, err := syncer.List[*networkingv1.Ingress](ctx, r.Tenant, &networkingv1.IngressList{}, opts...)
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("failed to list the Ingresses that a change affects", "err", err)
	}
	return slices.Collect(maps.Keys(all))
}
