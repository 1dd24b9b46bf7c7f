package syncer

import (
	"context"
	"slices"
	"sync/atomic"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// Cluster is either the hub or the tenant cluster. It is also a metric label value.
type Cluster string

// The clusters that the agent connects to.
const (
	Hub    Cluster = "hub"
	Tenant Cluster = "tenant"
)

type queue = workqueue.TypedRateLimitingInterface[reconcile.Request]

// Controller declares a reconciler and its inputs.
type Controller struct {
	Name       string
	Reconciler reconcile.Reconciler
	Workers    int
	Watches    []Watch
}

// Watch is a source of events that trigger a Controller's reconciles.
type Watch struct {
	Cluster Cluster
	// Object is an empty object of the watched kind, or nil. The agent is not ready until the cache
	// for this kind has synced.
	Object client.Object
	// Source creates the event source from the watched cluster's cache.
	Source func(cache.Cache) source.Source
}

// EventType says what happened to a watched object.
type EventType int

// The types of watch events.
const (
	Listed EventType = iota // part of the initial list
	Created
	Updated
	Deleted // the deletion was observed
	Missing // the object vanished without a delete event, for example after a restore from a backup
)

// WatchEvent is a change to a watched object. Old is set only for updates.
type WatchEvent[T Object] struct {
	Type        EventType
	Object, Old T
}

// Gone reports whether the object no longer exists.
func (e WatchEvent[T]) Gone() bool { return e.Type == Deleted || e.Type == Missing }

// OwnerFunc maps an object to its owner in the tenant cluster, if any, such as a LoadBalancer to
// its Service.
type OwnerFunc func(metav1.Object) (Key, bool)

// Owners returns the object's owners before and after the change.
func (e WatchEvent[T]) Owners(owner OwnerFunc) (keys []Key) {
	for _, obj := range []T{e.Old, e.Object} {
		if !exists(obj) {
			continue
		}
		if key, ok := owner(obj); ok {
			keys = append(keys, key)
		}
	}
	return slices.Compact(keys)
}

// WatchKind watches objects of type T and enqueues the keys that handle returns. It tells handle whether an
// object was created or only part of the initial list, and whether it was deleted or vanished without a delete
// event, as after a restore from a backup.
func WatchKind[T Object](in Cluster, handle func(context.Context, WatchEvent[T]) []Key) Watch {
	enqueue := func(ctx context.Context, q queue, e WatchEvent[T]) {
		for _, key := range handle(ctx, e) {
			q.Add(reconcile.Request{NamespacedName: key})
		}
	}
	funcs := handler.TypedFuncs[T, reconcile.Request]{
		CreateFunc: func(ctx context.Context, e event.TypedCreateEvent[T], q queue) {
			t := Created
			if e.IsInInitialList {
				t = Listed
			}
			enqueue(ctx, q, WatchEvent[T]{Type: t, Object: e.Object})
		},
		UpdateFunc: func(ctx context.Context, e event.TypedUpdateEvent[T], q queue) {
			enqueue(ctx, q, WatchEvent[T]{Type: Updated, Object: e.ObjectNew, Old: e.ObjectOld})
		},
		DeleteFunc: func(ctx context.Context, e event.TypedDeleteEvent[T], q queue) {
			t := Deleted
			if e.DeleteStateUnknown && e.Object.GetDeletionTimestamp() == nil {
				t = Missing
			}
			enqueue(ctx, q, WatchEvent[T]{Type: t, Object: e.Object})
		},
	}
	obj := newObject[T]()
	return Watch{Cluster: in, Object: obj, Source: func(c cache.Cache) source.Source { return source.Kind[T](c, obj, funcs) }}
}

// WatchWritten is like WatchKind, for hub objects that w writes. It also tells w about deletions,
// so that w can recreate a deleted object immediately.
func WatchWritten[T Object](w *Writer, handle func(WatchEvent[T]) []Key) Watch {
	return WatchWrittenContext(w, func(_ context.Context, e WatchEvent[T]) []Key { return handle(e) })
}

// WatchWrittenContext is like WatchWritten, for a handler that reads from a cache.
func WatchWrittenContext[T Object](w *Writer, handle func(context.Context, WatchEvent[T]) []Key) Watch {
	return WatchKind(Hub, func(ctx context.Context, e WatchEvent[T]) []Key {
		if e.Gone() {
			w.written.Forget(idOf(e.Object))
			w.env.HubAccess.release(e.Object)
			w.env.HubAccess.usage.forget(idOf(e.Object))
		} else {
			w.env.HubAccess.usage.observe(e.Object)
		}
		return handle(ctx, e)
	})
}

// WatchSource returns a Watch for an event source that needs no informer cache.
func WatchSource(s source.Source) Watch {
	return Watch{Source: func(cache.Cache) source.Source { return s }}
}

// Index adds a cache index that finds objects by their owner's namespace/name. Adding an index
// starts an informer, which only the leader should do. Index therefore returns a Watch, because
// Watches start only after leader election.
func Index(in Cluster, kind client.Object, field string, owner OwnerFunc) Watch {
	return IndexValues(in, kind, field, func(obj client.Object) []string {
		if key, ok := owner(obj); ok {
			return []string{key.String()}
		}
		return nil
	})
}

// IndexValues is like Index, for any number of values per object.
func IndexValues(in Cluster, kind client.Object, field string, values client.IndexerFunc) Watch {
	return Watch{Cluster: in, Source: func(c cache.Cache) source.Source {
		return source.Func(func(ctx context.Context, _ queue) error {
			err := c.IndexField(ctx, kind, field, values)
			if ctx.Err() != nil {
				return nil
			}
			return err
		})
	}}
}

// Trigger enqueues keys from outside a watch. It is safe for concurrent use.
type Trigger struct{ queue atomic.Pointer[queue] }

// Watch returns a controller input that enqueues the initial keys at startup, and then the keys
// passed to Enqueue.
func (t *Trigger) Watch(initial ...Key) Watch {
	return WatchSource(source.Func(func(_ context.Context, q queue) error {
		t.queue.Store(&q)
		for _, key := range initial {
			t.Enqueue(key)
		}
		return nil
	}))
}

// Enqueue requests a reconcile of key. Calls before the controller starts are dropped, because it
// reconciles all objects at startup.
func (t *Trigger) Enqueue(key Key) {
	if q := t.queue.Load(); q != nil {
		(*q).Add(reconcile.Request{NamespacedName: key})
	}
}
