package syncertest

import (
	"context"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	toolscache "k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

type queue = workqueue.TypedRateLimitingInterface[reconcile.Request]

// Start runs the controllers of source, and returns when they are idle. As in the agent, only watch
// events and requeue delays start a reconcile. Call stop before the bubble ends.
func Start(t *testing.T, source syncer.Source, tenant, hub *Cluster) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	caches := map[syncer.Cluster]cache.Cache{
		syncer.Tenant: clusterCache{cluster: tenant},
		syncer.Hub:    clusterCache{cluster: hub},
	}

	controllers := source.Controllers()
	var queues []queue
	for _, controller := range controllers {
		requests := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
		queues = append(queues, requests)
		for _, watch := range controller.Watches {
			if err := watch.Source(caches[watch.Cluster]).Start(ctx, requests); err != nil {
				t.Errorf("starting a watch of %s: %v", controller.Name, err)
			}
			synctest.Wait()
		}
	}

	// Start the workers last, because a reconcile can need the indexes of another controller.
	for i, controller := range controllers {
		go work(ctx, t, queues[i], controller.Reconciler)
	}
	synctest.Wait()

	return func() {
		tenant.disconnect()
		hub.disconnect()
		cancel()
		for _, requests := range queues {
			requests.ShutDown()
		}
		synctest.Wait()
	}
}

// work reconciles requests until the queue is shut down. It retries an error after a fixed second.
func work(ctx context.Context, t *testing.T, requests queue, reconciler reconcile.Reconciler) {
	for {
		request, shutdown := requests.Get()
		if shutdown {
			return
		}

		result, err := reconciler.Reconcile(ctx, request)
		if err != nil {
			t.Logf("reconciling %s: %v", request, err)
			requests.AddAfter(request, time.Second)
		} else if result.RequeueAfter > 0 {
			requests.AddAfter(request, result.RequeueAfter)
		}
		requests.Done(request)
	}
}

func (c *Cluster) disconnect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.handlers)
}

// clusterCache implements the methods of a cache that watches use.
type clusterCache struct {
	cache.Cache
	cluster *Cluster
}

func (c clusterCache) IndexField(_ context.Context, kind client.Object, field string, values client.IndexerFunc) error {
	return c.cluster.AddIndex(kind, field, values)
}

func (c clusterCache) GetInformer(_ context.Context, kind client.Object, _ ...cache.InformerGetOption) (cache.Informer, error) {
	return informer{cluster: c.cluster, kind: reflect.TypeOf(kind)}, nil
}

func (clusterCache) WaitForCacheSync(context.Context) bool { return true }

type informer struct {
	cache.Informer
	cluster *Cluster
	kind    reflect.Type
}

// AddEventHandlerWithOptions sends the initial list to handler, and subscribes it to later changes.
func (i informer) AddEventHandlerWithOptions(
	handler toolscache.ResourceEventHandler, _ toolscache.HandlerOptions,
) (toolscache.ResourceEventHandlerRegistration, error) {
	i.cluster.mu.Lock()
	defer i.cluster.mu.Unlock()

	for _, obj := range i.cluster.sorted(i.kind) {
		handler.OnAdd(obj, true)
	}
	i.cluster.handlers[i.kind] = append(i.cluster.handlers[i.kind], handler)
	return registration{}, nil
}

type registration struct {
	toolscache.ResourceEventHandlerRegistration
}

func (registration) HasSynced() bool { return true }
