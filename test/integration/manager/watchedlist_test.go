package manager_test

import (
	"context"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// watchedList keeps a list current without polling the API server. Unlike in an informer, the
// items and the resource version change together, and only in calls of reload and update.
type watchedList struct {
	api     client.WithWatch
	list    client.ObjectList
	options []client.ListOption
	watch   *bufferedWatch // nil if the next update must list
}

// watchList returns a watchedList that writes to list, and stops when the test ends.
func (h *hub) watchList(list client.ObjectList, options ...client.ListOption) *watchedList {
	w := &watchedList{api: h.API, list: list, options: options}
	h.t.Cleanup(w.stop)
	return w
}

// reload lists the objects, so that the result includes every completed write.
func (w *watchedList) reload(ctx context.Context) error {
	w.stop()
	return w.api.List(ctx, w.list, w.options...)
}

// update applies the events that have arrived.
func (w *watchedList) update(ctx context.Context) error {
	if w.watch == nil {
		return w.start(ctx)
	}
	for _, event := range w.watch.take() {
		if event.Type == watch.Error {
			return w.start(ctx)
		}
		if err := w.apply(event.Type, event.Object.(client.Object)); err != nil {
			return err
		}
	}
	return nil
}

func (w *watchedList) start(ctx context.Context) error {
	if err := w.reload(ctx); err != nil {
		return err
	}
	from := &client.ListOptions{Raw: &metav1.ListOptions{ResourceVersion: w.list.GetResourceVersion()}}
	events, err := w.api.Watch(context.WithoutCancel(ctx), w.list, append([]client.ListOption{from}, w.options...)...)
	if err != nil {
		return err
	}
	w.watch = &bufferedWatch{Interface: events}
	go w.watch.collect()
	return nil
}

func (w *watchedList) stop() {
	if w.watch != nil {
		w.watch.Stop()
		w.watch = nil
	}
}

func (w *watchedList) apply(change watch.EventType, changed client.Object) error {
	items, err := meta.ExtractList(w.list)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(items, func(o runtime.Object) bool { return o.(client.Object).GetUID() == changed.GetUID() })
	switch change {
	case watch.Added:
		items = append(items, changed)
	case watch.Modified:
		items[i] = changed
	case watch.Deleted:
		items = slices.Delete(items, i, i+1)
	}
	w.list.SetResourceVersion(changed.GetResourceVersion())
	return meta.SetList(w.list, items)
}

// bufferedWatch collects the events of a watch. The last one has the type watch.Error.
type bufferedWatch struct {
	watch.Interface
	mu     sync.Mutex
	events []watch.Event
}

func (b *bufferedWatch) collect() {
	for event := range b.ResultChan() {
		b.add(event)
	}
	b.add(watch.Event{Type: watch.Error})
}

func (b *bufferedWatch) add(event watch.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = append(b.events, event)
}

func (b *bufferedWatch) take() []watch.Event {
	b.mu.Lock()
	defer b.mu.Unlock()
	events := b.events
	b.events = nil
	return events
}
