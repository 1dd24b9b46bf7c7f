package watch

import (
	"context"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/clock"
)

// reconnectBackoff returns a delay that doubles up to one second, with jitter so that proxies do
// not all reconnect together.
func reconnectBackoff() *wait.Backoff {
	return &wait.Backoff{Duration: 50 * time.Millisecond, Factor: 2, Jitter: 1, Steps: 6, Cap: time.Second}
}

// Watch implements Source. It selects the Proxy and ProxyReports by name, which the API server
// indexes, so other proxies' reports add no cost.
func (c *Client) Watch(ctx context.Context, in *Inbox, self *Self) {
	var all sync.WaitGroup
	each := func(gv schema.GroupVersion, resource, fields string, of, list runtime.Object, into func(generation int) cache.ReflectorStore, opened, lost func()) {
		lw := &listWatch{client: c.groups[gv], parameters: c.parameters, resource: resource, fields: fields, list: list.DeepCopyObject, opened: opened, lost: lost}
		all.Go(func() {
			for ctx.Err() == nil {
				generation, cancel := context.WithCancel(ctx)
				n, ends := in.Generation()
				go func() {
					select {
					case <-ends:
						cancel()
					case <-generation.Done():
					}
				}()
				c.reflect(generation, lw, of, into(n))
				cancel()
			}
		})
	}
	for r := range NumResources {
		each(kinds[r].groupVersion, r.String(), "", r.New(), kinds[r].list, func(generation int) cache.ReflectorStore { return store{in, r, generation} }, func() { in.Opened(r) }, func() { in.Lost(r) })
	}
	named := "metadata.name=" + c.name
	each(v1alpha1.GroupVersion, "proxies", named, &v1alpha1.Proxy{}, &v1alpha1.ProxyList{}, self.ProxyStore, func() { in.Opened(SelfProxy) }, func() { in.Lost(SelfProxy) })
	each(v1alpha1.GroupVersion, "proxyreports", named, &v1alpha1.ProxyReport{}, &v1alpha1.ProxyReportList{}, func(generation int) cache.ReflectorStore { return reportStore{self, generation} }, func() {}, func() {})
	for _, m := range c.mirrors {
		each(m.groupVersion, m.resource, m.fields, m.object, m.list, m.newStore, func() {}, func() {})
	}
	all.Wait()
}

// reflect lists and watches one resource until ctx ends.
func (c *Client) reflect(ctx context.Context, lw *listWatch, of runtime.Object, into cache.ReflectorStore) {
	resource := lw.resource
	r := cache.NewReflectorWithOptions(lw, of, into, cache.ReflectorOptions{Name: resource, Backoff: reconnectBackoff()})
	pause := reconnectBackoff().DelayWithReset(clock.RealClock{}, 10*time.Second)
	for ctx.Err() == nil {
		if err := r.ListAndWatchWithContext(ctx); err != nil && ctx.Err() == nil {
			c.watchErrors(resource, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause()):
		}
	}
}

// listWatch is a cache.ListerWatcherWithContext with consistent lists. It replaces resource version
// "0", which allows stale data, with a request for the latest state.
type listWatch struct {
	client     rest.Interface
	parameters runtime.ParameterCodec
	resource   string
	fields     string
	list       func() runtime.Object
	// opened is called before the first event of each watch. lost is called when the watch ends.
	opened, lost func()
}

func (l *listWatch) request(o metav1.ListOptions) *rest.Request {
	o.FieldSelector = l.fields
	// Secrets are the only resource that a proxy may not read in all namespaces.
	return l.client.Get().NamespaceIfScoped(v1alpha1.SystemNamespace, l.resource == "secrets").Resource(l.resource).VersionedParams(&o, l.parameters).MaxRetries(0)
}

func (l *listWatch) ListWithContext(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
	if o.ResourceVersion == "0" {
		o.ResourceVersion, o.ResourceVersionMatch = "", ""
	}
	out := l.list()
	return out, l.request(o).Do(ctx).Into(out)
}

func (l *listWatch) WatchWithContext(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	o.Watch = true
	w, err := l.request(o).Watch(ctx)
	if err != nil {
		return nil, err
	}
	l.opened()
	return &notifyingWatch{w, l.lost, sync.Once{}}, nil
}

// notifyingWatch is a watch whose Stop method also runs the lost callback. The reflector calls Stop
// whenever a watch ends.
type notifyingWatch struct {
	watch.Interface
	lost func()
	once sync.Once
}

func (w *notifyingWatch) Stop() {
	w.Interface.Stop()
	w.once.Do(w.lost)
}

func (l *listWatch) List(o metav1.ListOptions) (runtime.Object, error) {
	return l.ListWithContext(context.Background(), o)
}

func (l *listWatch) Watch(o metav1.ListOptions) (watch.Interface, error) {
	return l.WatchWithContext(context.Background(), o)
}
