package kube

import (
	"context"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Queue lets code outside a controller's watches enqueue reconcile requests. Requests added before
// the controller starts are dropped, because it reconciles all objects at startup.
type Queue struct {
	mu    sync.Mutex
	queue workqueue.TypedRateLimitingInterface[reconcile.Request]
}

// Start implements source.Source.
func (q *Queue) Start(_ context.Context, queue workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queue = queue
	return nil
}

// current returns nil until the controller has started.
func (q *Queue) current() workqueue.TypedRateLimitingInterface[reconcile.Request] {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.queue
}

// Add enqueues an object.
func (q *Queue) Add(namespace, name string) { q.AddAfter(namespace, name, 0) }

// AddAfter enqueues an object after a delay. If it is already scheduled, the earlier time wins.
func (q *Queue) AddAfter(namespace, name string, after time.Duration) {
	queue := q.current()
	if queue == nil {
		return
	}
	if after <= 0 {
		queue.Add(request(namespace, name))
		return
	}
	queue.AddAfter(request(namespace, name), after)
}

// AddLowPriority enqueues an object behind all those that Add and the watches enqueue. Use it when
// one event, such as a failover, can change the status of thousands of objects. Writing those takes
// minutes, and a new object must not wait for that.
func (q *Queue) AddLowPriority(namespace, name string) {
	queue, hasPriorities := q.current().(priorityqueue.PriorityQueue[reconcile.Request])
	if !hasPriorities {
		q.Add(namespace, name)
		return
	}
	queue.AddWithOpts(priorityqueue.AddOpts{Priority: new(handler.LowPriority)}, request(namespace, name))
}

// WithLowPriority returns a map function for a watch that passes the requests of to to AddLowPriority.
func (q *Queue) WithLowPriority(to handler.MapFunc) handler.MapFunc {
	return func(ctx context.Context, o client.Object) []reconcile.Request {
		for _, r := range to(ctx, o) {
			q.AddLowPriority(r.Namespace, r.Name)
		}
		return nil
	}
}

func request(namespace, name string) reconcile.Request {
	return reconcile.Request{NamespacedName: types.NamespacedName{Namespace: namespace, Name: name}}
}
