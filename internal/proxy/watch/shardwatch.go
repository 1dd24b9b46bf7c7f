package watch

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/watch"
)

const (
	// narrowingDelay is how long a watch continues although it could exclude more. Tenants that join other
	// pools in a burst then restart it only once.
	narrowingDelay = 2 * time.Second
	// maxPartialLists is the number of newly included values above which one full list is cheaper.
	maxPartialLists = 20
)

// shardWatch lists and watches the objects of one kind that are in the proxy's scope, and passes them to
// the Inbox. It serves a single reflector, as both its source and its store.
type shardWatch struct {
	store
	all *listWatch
	// excluded holds the values that the latest list or watch excludes.
	excluded sets.Set[string]
	// listed is closed when the latest list, or the initial events of a watch, have reached the Inbox.
	listed chan struct{}
	// selectorRefused is true if the API server, or a reverse proxy before it, has refused the selector.
	selectorRefused bool
}

// nextExcluded waits until the scope is known, and returns the values that a new request should exclude.
func (w *shardWatch) nextExcluded(ctx context.Context) (sets.Set[string], error) {
	if w.selectorRefused {
		return sets.New[string](), nil
	}
	s, err := w.in.waitForScope(ctx, func(s *scope) bool { return s.excluded(w.resource) != nil })
	if err != nil {
		return nil, err
	}
	return s.excluded(w.resource), nil
}

func (w *shardWatch) field() string { return string(kinds[w.resource].shard) }

func (w *shardWatch) excluding(values sets.Set[string]) *listWatch {
	var terms []fields.Selector
	for _, value := range sets.List(values) {
		terms = append(terms, fields.OneTermNotEqualSelector(w.field(), value))
	}
	return w.all.withFields(fields.AndSelectors(terms...))
}

// list lists the objects of one kind in the proxy's shard. It waits until the shard is known, and excludes the
// other pools' objects with a field selector.
func (w *shardWatch) list(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
	excluded, err := w.nextExcluded(ctx)
	if err != nil {
		return nil, err
	}
	w.excluded = excluded
	w.listed = make(chan struct{})

	list, err := w.excluding(w.excluded).ListWithContext(ctx, o)
	return list, w.checkRefusal(err)
}

// watch opens the reflector's watch, with a field selector that excludes the namespaces or pools outside the
// proxy's shard. The watch ends when the shard changes. The next call then fetches only the newly included
// objects, instead of listing everything again.
func (w *shardWatch) watch(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	excluded, err := w.nextExcluded(ctx)
	if err != nil {
		return nil, err
	}

	// A watch with initial events replaces all objects. Any other continues the previous list or watch.
	lists := o.SendInitialEvents != nil
	rescopes := !lists && !excluded.Equal(w.excluded)
	var added []Object
	if rescopes {
		added, err = w.listValues(ctx, w.excluded.Difference(excluded), o.ResourceVersion)
		if err != nil {
			return nil, err
		}
	}

	opened, err := w.excluding(excluded).WatchWithContext(ctx, o)
	if err != nil {
		return nil, w.checkRefusal(err)
	}

	w.excluded = excluded
	if lists {
		w.listed = make(chan struct{})
	}
	if rescopes {
		w.in.ifGeneration(w.generation, func() { w.in.rescope(w.resource, excluded, added) })
	}
	if w.selectorRefused {
		return opened, nil
	}
	return w.untilOutdated(ctx, opened), nil
}

// listValues fetches the objects that a watch is about to stop excluding: those whose shard field has one of
// the values. It reads them at the resource version from which the watch continues, so that no change is
// missed. After an error, the reflector lists everything again.
func (w *shardWatch) listValues(ctx context.Context, values sets.Set[string], version string) ([]Object, error) {
	if len(values) > maxPartialLists {
		return nil, fmt.Errorf("listing again, because %d values of %s were added to the shard", len(values), w.field())
	}

	var objects []Object
	at := metav1.ListOptions{ResourceVersion: version, ResourceVersionMatch: metav1.ResourceVersionMatchExact}
	for value := range values {
		list, err := w.all.withFields(fields.OneTermEqualSelector(w.field(), value)).ListWithContext(ctx, at)
		if err != nil {
			return nil, err
		}
		items, err := meta.ExtractListWithAlloc(list)
		if err != nil {
			return nil, err
		}
		for _, item := range items {
			objects = append(objects, item.(Object))
		}
	}
	return objects, nil
}

// checkRefusal handles an error that says that the field selector made the request too long. Later requests
// then exclude nothing. Other errors are returned unchanged.
func (w *shardWatch) checkRefusal(err error) error {
	var status apierrors.APIStatus
	if !errors.As(err, &status) {
		return err
	}
	code := status.Status().Code
	if code != http.StatusRequestURITooLong && code != http.StatusRequestHeaderFieldsTooLarge {
		return err
	}
	w.selectorRefused = true
	return fmt.Errorf("watching the objects of all pools, because the hub's URL does not accept long field selectors: %w", err)
}

// untilOutdated forwards the events of a watch until its exclusions must change. The reflector then opens
// the next watch at the resource version of the last event. Stopping the watch itself could instead cause
// an error event, and thus a full list.
func (w *shardWatch) untilOutdated(ctx context.Context, opened watch.Interface) watch.Interface {
	ctx, cancel := context.WithCancel(ctx)
	excluded, listed := w.excluded, w.listed
	go func() {
		defer cancel()
		select {
		case <-ctx.Done():
		case <-listed: // Frequent changes of the scope must not keep a long list from completing.
			w.waitUntilOutdated(ctx, excluded)
		}
	}()

	events := make(chan watch.Event)
	go forwardEvents(ctx, opened.ResultChan(), events)

	stop := func() {
		cancel()
		opened.Stop()
	}
	return &notifyingWatch{Interface: watch.NewProxyWatcher(events), lost: stop}
}

// waitUntilOutdated returns when a watch with the given exclusions must be replaced: at once if the scope
// needs an excluded value, and after narrowingDelay if the watch could only exclude more.
func (w *shardWatch) waitUntilOutdated(ctx context.Context, excluded sets.Set[string]) {
	if _, err := w.in.waitForScope(ctx, func(s *scope) bool { return !s.excluded(w.resource).Equal(excluded) }); err != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, narrowingDelay)
	defer cancel()
	_, _ = w.in.waitForScope(ctx, func(s *scope) bool { return !s.excluded(w.resource).IsSuperset(excluded) })
}

// forwardEvents copies events until from is closed or ctx is done, and then closes to.
func forwardEvents(ctx context.Context, from <-chan watch.Event, to chan<- watch.Event) {
	defer close(to)
	for {
		select {
		case <-ctx.Done():
			return
		case event, open := <-from:
			if !open {
				return
			}
			select {
			case <-ctx.Done():
				return
			case to <- event:
			}
		}
	}
}

// Replace implements cache.ReflectorStore.
func (w *shardWatch) Replace(list []any, version string) error {
	objects := make([]Object, 0, len(list))
	for _, o := range list {
		if err := w.with(o, func(o Object) { objects = append(objects, o) }); err != nil {
			return err
		}
	}

	b := listBatch(w.resource, objects, version)
	b.excluded = w.excluded
	w.in.ifGeneration(w.generation, func() { w.in.replace(w.resource, b) })
	close(w.listed)
	return nil
}
