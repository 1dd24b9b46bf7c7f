package agent

// The agent watches several kinds in all namespaces, and uses little of most objects. This file keeps the rest out
// of its memory.

import (
	"context"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/gateway"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	toolscache "k8s.io/client-go/tools/cache"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	// maxUnreadValueBytes is what remains of an annotation whose presence matters, but not its value.
	maxUnreadValueBytes = 64
	// listPageSize limits the objects of a list that are in memory untrimmed. Each can have about 1 MiB.
	listPageSize = 50
)

// trimMetadata is the cache transform for the kinds of the tenant cluster that have none of their own. It removes
// annotations only from kinds whose metadata the agent never writes back as a whole.
func trimMetadata(object any) (any, error) {
	o, ok := object.(metav1.Object)
	if !ok {
		return object, nil
	}
	if o.GetManagedFields() != nil {
		o.SetManagedFields(nil)
	}

	switch o := o.(type) {
	case *v1.Service:
		dropLastApplied(o)
		if o.Spec.Type != v1.ServiceTypeLoadBalancer && o.Spec.Type != v1.ServiceTypeNodePort {
			shortenForeignAnnotations(o)
		}
	case *networkingv1.Ingress, *gwv1.Gateway:
		dropLastApplied(o)
	case *discoveryv1.EndpointSlice, *gwv1.ListenerSet, *gwv1.ReferenceGrant, *gwv1.BackendTLSPolicy,
		*gwv1.HTTPRoute, *gwv1.GRPCRoute, *gwv1.TLSRoute, *gwv1.TCPRoute, *gwv1.UDPRoute:
		dropLastApplied(o)
		shortenForeignAnnotations(o)
	}
	return object, nil
}

// dropLastApplied removes the copy of an object that kubectl apply stores in it. Like the other steps, it does not
// write to an object that it has trimmed before, which may be in the cache already.
func dropLastApplied(o metav1.Object) {
	//nolint:staticcheck // Deleting a missing key counts as a write to the map.
	if _, found := o.GetAnnotations()[v1.LastAppliedConfigAnnotation]; found {
		delete(o.GetAnnotations(), v1.LastAppliedConfigAnnotation)
	}
}

// shortenForeignAnnotations keeps all keys, because the agent warns about the annotations of other proxies.
func shortenForeignAnnotations(o metav1.Object) {
	annotations := o.GetAnnotations()
	for key, value := range annotations {
		isRead := strings.Contains(key, v1alpha1.GroupVersion.Group+"/") || gatewayapi.IsClientAnnotation(key)
		if len(value) > maxUnreadValueBytes && !isRead {
			annotations[key] = strings.Clone(value[:maxUnreadValueBytes])
		}
	}
}

// newTenantInformer returns an informer that lists some kinds in small pages, and trims each page. An API
// server without streaming lists would otherwise send all objects at once, before the cache trims the first.
func newTenantInformer(
	source toolscache.ListerWatcher, kind runtime.Object, resync time.Duration, indexers toolscache.Indexers,
) toolscache.SharedIndexInformer {
	switch kind.(type) {
	case *v1.Secret:
		source = withTrimmedPages(source, secretcopy.Trim)
	case *v1.ConfigMap:
		source = withTrimmedPages(source, gateway.TrimConfigMap)
	case *v1.Service, *networkingv1.Ingress, *gwv1.HTTPRoute, *gwv1.GRPCRoute:
		source = withTrimmedPages(source, trimMetadata)
	}
	return toolscache.NewSharedIndexInformer(source, kind, resync, indexers)
}

// withTrimmedPages returns a ListerWatcher that lists in small pages and trims each page before it reads the next,
// which limits the agent's peak memory. It returns all objects as one list. If it returned single pages, an informer
// whose continue token has expired would take the first page for the whole list.
func withTrimmedPages(source toolscache.ListerWatcher, trim toolscache.TransformFunc) toolscache.ListerWatcher {
	api := toolscache.ToListerWatcherWithContext(source)
	list := func(ctx context.Context, _ metav1.ListOptions) (runtime.Object, error) {
		var all []runtime.Object
		options := metav1.ListOptions{Limit: listPageSize} // With a resource version, the API server may ignore the limit.
		for {
			page, err := api.ListWithContext(ctx, options)
			if err != nil {
				return nil, err
			}
			all, err = appendTrimmed(all, page, trim)
			if err != nil {
				return nil, err
			}

			options.Continue = page.(metav1.ListInterface).GetContinue()
			if options.Continue == "" {
				return page, meta.SetList(page, all)
			}
		}
	}
	return &toolscache.ListWatch{ListWithContextFunc: list, WatchFuncWithContext: api.WatchWithContext}
}

// appendTrimmed appends the items of one page of a list to all, after trim has removed the data that the agent
// does not need. Trimming each page before the next is read limits the agent's peak memory.
func appendTrimmed(all []runtime.Object, page runtime.Object, trim toolscache.TransformFunc) ([]runtime.Object, error) {
	err := meta.EachListItem(page, func(item runtime.Object) error {
		trimmed, err := trim(item)
		if err == nil {
			all = append(all, trimmed.(runtime.Object))
		}
		return err
	})
	return all, err
}
