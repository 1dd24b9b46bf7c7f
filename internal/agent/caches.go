package agent

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	infrav1 "fairlead.dev/fairlead/api/infrastructure/v1beta1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/source/gateway"
	"fairlead.dev/fairlead/internal/agent/source/node"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	eventsv1 "k8s.io/api/events/v1"
	networkingv1 "k8s.io/api/networking/v1"
	networkingv1beta1 "k8s.io/api/networking/v1beta1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
)

// newRESTMapper returns a static mapper for the kinds that the agent uses, so that the agent can
// start while an API server is down and needs no access to discovery.
func newRESTMapper(*rest.Config, *http.Client) (meta.RESTMapper, error) {
	m := meta.NewDefaultRESTMapper(nil)
	for resource, kind := range map[string]schema.GroupVersionKind{
		"services":      v1.SchemeGroupVersion.WithKind("Service"),
		"pods":          v1.SchemeGroupVersion.WithKind("Pod"),
		"loadbalancers": clusterv1.GroupVersion.WithKind("LoadBalancer"),
		"targetgroups":  v1alpha1.GroupVersion.WithKind("TargetGroup"),
		"leases":        coordinationv1.SchemeGroupVersion.WithKind("Lease"),
		"events":        eventsv1.SchemeGroupVersion.WithKind("Event"),

		"ingresses":         networkingv1.SchemeGroupVersion.WithKind("Ingress"),
		"configmaps":        v1.SchemeGroupVersion.WithKind("ConfigMap"),
		"secrets":           v1.SchemeGroupVersion.WithKind("Secret"),
		"routes":            v1alpha1.GroupVersion.WithKind("Route"),
		"routecertificates": v1alpha1.GroupVersion.WithKind("RouteCertificate"),

		"endpointslices":        discoveryv1.SchemeGroupVersion.WithKind("EndpointSlice"),
		"clusterendpoints":      clusterv1.GroupVersion.WithKind("ClusterEndpoint"),
		"externalcontrolplanes": controlplanev1.GroupVersion.WithKind("ExternalControlPlane"),
		"unmanagedclusters":     infrav1.GroupVersion.WithKind("UnmanagedCluster"),
	} {
		addMapping(m, kind, resource, meta.RESTScopeNamespace)
	}
	addMapping(m, networkingv1beta1.SchemeGroupVersion.WithKind("ServiceCIDR"), "servicecidrs", meta.RESTScopeRoot)
	for resource, kind := range map[string]schema.GroupVersionKind{
		"nodes":               v1.SchemeGroupVersion.WithKind("Node"),
		"namespaces":          v1.SchemeGroupVersion.WithKind("Namespace"),
		"ingressclasses":      networkingv1.SchemeGroupVersion.WithKind("IngressClass"),
		"servicecidrs":        networkingv1.SchemeGroupVersion.WithKind("ServiceCIDR"),
		"loadbalancerclasses": v1alpha1.GroupVersion.WithKind("LoadBalancerClass"),
	} {
		addMapping(m, kind, resource, meta.RESTScopeRoot)
	}
	addMapping(m, ingressv1.GroupVersion.WithKind(ingressv1.Kind), "ingressclassparameters", meta.RESTScopeRoot)
	addMapping(m, gatewayapi.CRDKind(), "customresourcedefinitions", meta.RESTScopeRoot)
	for _, k := range gatewaygraph.Kinds() {
		addMapping(m, k.GroupVersionKind(), k.Resource, k.Scope)
	}
	for _, k := range foreignpolicy.Kinds() {
		addMapping(m, k.GroupVersionKind, k.Resource, meta.RESTScopeNamespace)
	}
	return m, nil
}

// newManagementRESTMapper extends the static mapper with lazy discovery of the management cluster's
// kinds.
func newManagementRESTMapper(cfg *rest.Config, httpClient *http.Client) (meta.RESTMapper, error) {
	static, err := newRESTMapper(cfg, httpClient)
	if err != nil {
		return nil, err
	}
	served, err := apiutil.NewDynamicRESTMapper(cfg, httpClient)
	if err != nil {
		return nil, fmt.Errorf("creating REST mapper for the management cluster: %w", err)
	}
	return meta.FirstHitRESTMapper{MultiRESTMapper: meta.MultiRESTMapper{static, served}}, nil
}

func addMapping(m *meta.DefaultRESTMapper, kind schema.GroupVersionKind, resource string, scope meta.RESTScope) {
	r := kind.GroupVersion().WithResource(resource)
	m.AddSpecific(kind, r, r, scope)
	// Namespaced caches also look up the list kind.
	kind.Kind += "List"
	m.AddSpecific(kind, r, r, scope)
}

// disableDeepCopy avoids copying thousands of Services on each cache read. Callers must not modify
// cached objects.
var disableDeepCopy = true

// tenantCache returns the cache options for the tenant cluster. The agent watches all namespaces, so it trims objects
// to save memory. If the agent is limited to the Secrets of some namespaces, it watches only those.
func tenantCache(agent Options) cache.Options {
	o := cache.Options{
		DefaultTransform:             trimMetadata,
		DefaultUnsafeDisableDeepCopy: &disableDeepCopy,
		NewInformer:                  newTenantInformer,
		ByObject: map[client.Object]cache.ByObject{
			&v1.Node{}: {Transform: node.Trim},
			&v1.Pod{}:  {Transform: podtargets.TrimPod},
			// Controllers in a management cluster modify objects of these kinds after reading them, so
			// the cache must return deep copies.
			&clusterv1.LoadBalancer{}:              {UnsafeDisableDeepCopy: new(bool)},
			&v1alpha1.TargetGroup{}:                {UnsafeDisableDeepCopy: new(bool)},
			&clusterv1.ClusterEndpoint{}:           {UnsafeDisableDeepCopy: new(bool)},
			&controlplanev1.ExternalControlPlane{}: {UnsafeDisableDeepCopy: new(bool)},
			&infrav1.UnmanagedCluster{}:            {UnsafeDisableDeepCopy: new(bool)},
		},
	}
	if !agent.Ingress {
		return o
	}

	secrets := cache.ByObject{Transform: secretcopy.Trim}
	if len(agent.SecretNamespaces) > 0 {
		o.NewInformer = newInformerWithOptionalSecrets
		secrets.Namespaces = map[string]cache.Config{}
		for _, namespace := range agent.SecretNamespaces {
			secrets.Namespaces[namespace] = cache.Config{}
		}
	}
	o.ByObject[&v1.Secret{}] = secrets
	o.ByObject[&v1.ConfigMap{}] = cache.ByObject{Transform: gateway.TrimConfigMap}
	return o
}

// newInformerWithOptionalSecrets is like newTenantInformer, but starts without the Secrets of a namespace that it may
// not list. The owner of a namespace can delete the agent's RoleBinding there, which must not keep the agent from
// starting. The informer keeps trying, and reports the errors.
func newInformerWithOptionalSecrets(
	source toolscache.ListerWatcher, kind runtime.Object, resync time.Duration, indexers toolscache.Indexers,
) toolscache.SharedIndexInformer {
	if _, isSecret := kind.(*v1.Secret); !isSecret {
		return newTenantInformer(source, kind, resync, indexers)
	}

	api := toolscache.ToListerWatcherWithContext(source)
	var hasListed atomic.Bool
	list := func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
		page, err := api.ListWithContext(ctx, options)
		if apierrors.IsForbidden(err) && !hasListed.Swap(true) {
			return &v1.SecretList{}, nil
		}
		if err == nil {
			hasListed.Store(true)
		}
		return page, err
	}
	return newTenantInformer(&toolscache.ListWatch{ListWithContextFunc: list, WatchFuncWithContext: api.WatchWithContext}, kind, resync, indexers)
}

func hubCache(namespace string) cache.Options {
	return cache.Options{
		DefaultNamespaces:            map[string]cache.Config{namespace: {}},
		DefaultTransform:             cache.TransformStripManagedFields(),
		DefaultUnsafeDisableDeepCopy: &disableDeepCopy,
		NewInformer:                  newNamespaceInformer,
	}
}

// newNamespaceInformer returns an informer that uses a list request instead of a streaming list. For the
// latter, the API server reads the objects of all namespaces, so the cost of reconnecting a fleet would
// grow with the square of its size.
func newNamespaceInformer(
	source toolscache.ListerWatcher, kind runtime.Object, resync time.Duration, indexers toolscache.Indexers,
) toolscache.SharedIndexInformer {
	api := toolscache.ToListerWatcherWithContext(source)
	list := func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
		if options.ResourceVersion == "0" {
			options.ResourceVersion = "" // Do not accept a stale first list.
		}
		// With a limit, a repeated list would return the old version, from which a restarted API server cannot watch.
		options.Limit = 0
		return api.ListWithContext(apiretry.ForInformer(ctx), options)
	}

	listWatch := &toolscache.ListWatch{ListWithContextFunc: list, WatchFuncWithContext: api.WatchWithContext}
	return toolscache.NewSharedIndexInformer(withoutStreamingList{listWatch}, kind, resync, indexers)
}

type withoutStreamingList struct{ *toolscache.ListWatch }

// IsWatchListSemanticsUnSupported is called by client-go's reflector.
func (withoutStreamingList) IsWatchListSemanticsUnSupported() bool { return true }

// defaultsCache returns the options for a cache of the Tenant's copy and all LoadBalancerClasses.
func defaultsCache(namespace string) cache.Options {
	return cache.Options{
		DefaultTransform:             cache.TransformStripManagedFields(),
		DefaultUnsafeDisableDeepCopy: &disableDeepCopy,
		ByObject: map[client.Object]cache.ByObject{
			&v1.ConfigMap{}: {
				Namespaces: map[string]cache.Config{namespace: {}},
				Field:      fields.OneTermEqualSelector("metadata.name", tenantcopy.Name),
			},
		},
	}
}

type informers interface {
	// GetInformer blocks until the kind has synced or ctx is done.
	GetInformer(ctx context.Context, of client.Object, opts ...cache.InformerGetOption) (cache.Informer, error)
}

// waitForCaches blocks until every watched kind has synced in both clusters. It starts informers,
// so only the leader should call it.
func waitForCaches(ctx context.Context, tenant, hub informers, sources []syncer.Source) error {
	caches := map[syncer.Cluster]informers{syncer.Tenant: tenant, syncer.Hub: hub}
	for _, s := range sources {
		for _, c := range s.Controllers() {
			for _, w := range c.Watches {
				if w.Object == nil {
					continue
				}
				if _, err := caches[w.Cluster].GetInformer(ctx, w.Object); err != nil {
					return fmt.Errorf("caching %T in the %s cluster: %w", w.Object, w.Cluster, err)
				}
			}
		}
	}
	return nil
}

// restoreSampleSize is the number of cached objects that are compared with the hub to detect a
// restore from backup.
const restoreSampleSize = 8

// newestObjects returns a function that lists the most recently changed objects in the hub cache. The leaseRenewer
// compares them with the hub, because a restore from backup loses the newest changes first.
func newestObjects(hub client.Reader, namespace string) func(context.Context) ([]client.Object, error) {
	return func(ctx context.Context) ([]client.Object, error) {
		groups, balancers := &v1alpha1.TargetGroupList{}, &clusterv1.LoadBalancerList{}
		for _, list := range []client.ObjectList{groups, balancers} {
			if err := hub.List(ctx, list, client.InNamespace(namespace)); err != nil {
				return nil, fmt.Errorf("listing cached hub objects: %w", err)
			}
		}
		var all []client.Object
		for i := range groups.Items {
			all = append(all, &groups.Items[i])
		}
		for i := range balancers.Items {
			all = append(all, &balancers.Items[i])
		}
		// A terminating object is about to disappear, which would look like a restore.
		all = slices.DeleteFunc(all, func(o client.Object) bool { return o.GetDeletionTimestamp() != nil })
		slices.SortFunc(all, func(a, b client.Object) int {
			switch x, y := a.GetResourceVersion(), b.GetResourceVersion(); {
			case syncer.Older(x, y):
				return 1
			case syncer.Older(y, x):
				return -1
			}
			return 0
		})
		return all[:min(restoreSampleSize, len(all))], nil
	}
}
