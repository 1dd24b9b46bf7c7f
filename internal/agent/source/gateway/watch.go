package gateway

import (
	"cmp"
	"context"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	ctrlsource "sigs.k8s.io/controller-runtime/pkg/source"
)

// reconcileKey is the controller's only key.
const reconcileKey = "all"

// enqueue starts a reconcile, or another one after the current.
func (s *source) enqueue() { s.trigger.Enqueue(syncer.Key{Name: reconcileKey}) }

// enqueueObject requests a reconcile that reads an object of the tenant cluster again.
func (s *source) enqueueObject(ref graph.ObjectRef) {
	s.inbox.add(func(changed *changeSet) { changed.tenant.Insert(ref) })
	s.enqueue()
}

// enqueueIfOwned requests a reconcile that reads an object of the hub again, if it is the source's.
func (s *source) enqueueIfOwned(o client.Object) {
	if hubname.IsForGateways(o) {
		s.inbox.add(func(changed *changeSet) { changed.hub.Insert(idOf(o)) })
		s.enqueue()
	}
}

// enqueueRebuild requests a reconcile that builds a new model.
func (s *source) enqueueRebuild() {
	s.inbox.add(func(changed *changeSet) { changed.rebuild = true })
	s.enqueue()
}

// changeSet names the objects that have changed since the start of the last reconcile.
type changeSet struct {
	tenant  sets.Set[graph.ObjectRef]
	hub     sets.Set[objectID]
	rebuild bool
}

// inbox collects the changes for the next reconcile. The zero value is ready for concurrent use.
type inbox struct {
	mu      sync.Mutex
	changed changeSet
}

func (i *inbox) add(edit func(*changeSet)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.changed.tenant == nil {
		i.changed = changeSet{tenant: sets.New[graph.ObjectRef](), hub: sets.New[objectID]()}
	}
	edit(&i.changed)
}

func (i *inbox) take() changeSet {
	i.mu.Lock()
	defer i.mu.Unlock()
	taken := i.changed
	i.changed = changeSet{}
	return taken
}

// watches returns the watches of the Gateway API controller. That controller has a single key, so the handlers
// return no keys: they record what changed and request a reconcile. The Gateway API kinds are missing
// here because their CRDs may not exist; discover starts their watches.
func (s *source) watches() []syncer.Watch {
	onSettingsChange := handler.EnqueueRequestsFromMapFunc(func(context.Context, client.Object) []reconcile.Request {
		s.enqueueRebuild()
		return nil
	})
	startDiscovery := func(c cache.Cache) ctrlsource.Source {
		return ctrlsource.Func(func(ctx context.Context, _ workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
			go s.discover(ctx, c)
			go s.pollForeignPolicies(ctx)
			return nil
		})
	}
	return []syncer.Watch{
		s.trigger.Watch(syncer.Key{Name: reconcileKey}),
		syncer.IndexValues(syncer.Tenant, &v1.Service{}, companionIndex, indexCompanion),
		syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1.Service]) []syncer.Key {
			if e.Type == syncer.Updated {
				s.enqueueService(e.Old)
			}
			s.enqueueService(e.Object)
			return nil
		}),
		syncer.WatchKind(syncer.Tenant, func(ctx context.Context, e syncer.WatchEvent[*discoveryv1.EndpointSlice]) []syncer.Key {
			if e.Type == syncer.Updated {
				s.enqueueSlice(ctx, e.Old)
			}
			s.enqueueSlice(ctx, e.Object)
			return nil
		}),
		podtargets.WatchPods(s.Env, func(ctx context.Context, slice *discoveryv1.EndpointSlice) []syncer.Key {
			s.enqueueSlice(ctx, slice)
			return nil
		}),
		routing.WatchHostAddresses(s.Env, func(group *v1alpha1.TargetGroup) []syncer.Key {
			s.enqueueIfOwned(group)
			return nil
		}),
		syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1.Secret]) []syncer.Key {
			s.enqueueIfReferenced(graph.ObjectRef{Kind: graph.KindSecret, Key: keyOf(e.Object)})
			return nil
		}),
		watchHub[*clusterv1.LoadBalancer](s),
		watchHub[*v1alpha1.Route](s),
		watchHub[*v1alpha1.RouteCertificate](s),
		watchHub[*v1alpha1.TargetGroup](s),
		syncer.WatchSource(ctrlsource.Channel(s.Defaults.SettingsChanged(), onSettingsChange)),
		{Cluster: syncer.Tenant, Source: startDiscovery},
	}
}

func watchHub[T syncer.Object](s *source) syncer.Watch {
	return syncer.WatchWritten(s.writer, func(e syncer.WatchEvent[T]) []syncer.Key {
		if e.Type == syncer.Updated {
			s.enqueueIfOwned(e.Old)
		}
		s.enqueueIfOwned(e.Object)
		return nil
	})
}

// enqueueIfReferenced requests a reconcile if the model has read an object.
func (s *source) enqueueIfReferenced(ref graph.ObjectRef) {
	if _, referenced := s.references.Load(ref); referenced {
		s.enqueueObject(ref)
	}
}

func (s *source) enqueueService(o *v1.Service) {
	s.enqueueIfReferenced(serviceRef(keyOf(o)))
	if isCompanion(o) {
		s.enqueueObject(originalOf(o)) // Without a reference, the companion must be deleted.
	} else {
		s.enqueueIfReferenced(originalOf(o))
	}
}

// enqueueSlice requests a reconcile if the model has read a Service that depends on slice.
func (s *source) enqueueSlice(ctx context.Context, slice *discoveryv1.EndpointSlice) {
	for _, name := range routing.ServicesOfSlice(ctx, s.Env.Tenant, slice) {
		s.enqueueIfReferenced(serviceRef(syncer.Key{Namespace: slice.Namespace, Name: name}))
	}
}

// originalOf returns the Service that a companion or a Service stands for.
func originalOf(o client.Object) graph.ObjectRef {
	name := cmp.Or(o.GetLabels()[v1alpha1.LabelCompanionOf], o.GetName())
	return serviceRef(syncer.Key{Namespace: o.GetNamespace(), Name: name})
}

// TrimConfigMap is a cache transform that keeps only the CA certificates of a ConfigMap.
func TrimConfigMap(o any) (any, error) {
	c, ok := o.(*v1.ConfigMap)
	if !ok {
		return o, nil
	}
	return &v1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: c.Name, UID: c.UID, ResourceVersion: c.ResourceVersion},
		Data:       map[string]string{graph.CAKey: c.Data[graph.CAKey]},
	}, nil
}
