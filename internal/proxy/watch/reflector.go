package watch

import (
	"context"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/util/backoff"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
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

// forbiddenBackoff returns the delays after the hub denied access to a namespace's certificates. They start
// short, because the manager normally grants access at once. They grow longer than those of reconnectBackoff,
// because a proxy can have such a watch for each of many namespaces.
func forbiddenBackoff() *wait.Backoff {
	return &wait.Backoff{Duration: 50 * time.Millisecond, Factor: 1.5, Jitter: 0.5, Steps: 20, Cap: 10 * time.Second}
}

// Source returns the Source for a proxy of the given pool.
func (c *Client) Source(pool string) Source { return poolSource{Client: c, pool: pool} }

type poolSource struct {
	*Client
	pool string
}

// Watch implements Source.
func (s poolSource) Watch(ctx context.Context, in *Inbox, self *Self) {
	in.restrictTo(s.pool)

	var all sync.WaitGroup
	defer all.Wait()
	if s.certificates != nil {
		in.setAwaitsCertificates(true)
		all.Go(func() {
			s.certificates.waitForRoutes(ctx, in)
			in.setAwaitsCertificates(false)
		})
	}

	for ctx.Err() == nil {
		s.watchGeneration(ctx, in, self)
	}
}

// watchGeneration runs all of the proxy's watches for one generation of the hub, which lasts until the hub is
// restored or replaced. It returns then, or when ctx is done, so that the caller can list everything again.
func (c *Client) watchGeneration(ctx context.Context, in *Inbox, self *Self) {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	generation, ends := in.Generation()

	for r := range NumResources {
		all.Go(func() { c.watchKind(ctx, store{in, r, generation}) })
	}
	for _, m := range c.mirrors {
		all.Go(func() { c.watchMirror(ctx, m) })
	}
	if c.certificates != nil {
		all.Go(func() { c.certificates.follow(ctx, in, c.watchMirror) })
	}

	// The API server indexes names, so other proxies' reports add no cost.
	named := fields.OneTermEqualSelector("metadata.name", c.name)
	proxies := c.newListWatch(v1alpha1.GroupVersion, "proxies", &v1alpha1.ProxyList{}).withFields(named)
	proxies.notify(in, SelfProxy)
	all.Go(func() { c.reflect(ctx, proxies.resource, proxies, &v1alpha1.Proxy{}, self.ProxyStore(generation)) })

	reports := c.newListWatch(v1alpha1.GroupVersion, "proxyreports", &v1alpha1.ProxyReportList{}).withFields(named)
	all.Go(func() {
		c.reflect(ctx, reports.resource, reports, &v1alpha1.ProxyReport{}, reportStore{self, generation})
	})

	select {
	case <-ends:
	case <-ctx.Done():
	}
}

func (c *Client) watchKind(ctx context.Context, into store) {
	r := into.resource
	all := c.newListWatch(kinds[r].groupVersion, r.String(), kinds[r].list)
	all.notify(into.in, r)

	shard := &shardWatch{store: into, all: all}
	c.reflect(ctx, r.String(), &cache.ListWatch{ListWithContextFunc: shard.list, WatchFuncWithContext: shard.watch}, r.New(), shard)
}

func (c *Client) watchMirror(ctx context.Context, m *Mirror) {
	lw := c.newListWatch(m.groupVersion, m.resource, m.list)
	lw.namespace = m.namespace
	lw.fields = m.fields
	if m.needsKeyAccess {
		lw.client = c.keyClients[m.groupVersion]
	}
	c.reflect(ctx, m.resource, lw, m.object, m.newStore())
}

// reflect lists and watches one resource until ctx ends, and reconnects with backoff. It reports failures to
// c.watchErrors, except for the first denials of a certificate watch, which are normal until the manager has
// granted access.
func (c *Client) reflect(ctx context.Context, resource string, lw cache.ListerWatcher, of runtime.Object, into cache.ReflectorStore) {
	r := cache.NewReflectorWithOptions(lw, of, into, cache.ReflectorOptions{Name: resource, Backoff: reconnectBackoff()})
	reconnectDelay := reconnectBackoff().DelayWithReset(clock.RealClock{}, 10*time.Second)
	forbiddenDelay := forbiddenBackoff().DelayWithReset(clock.RealClock{}, 10*time.Minute)

	mirrored, isMirror := into.(*mirrorStore)
	needsKeyAccess := isMirror && mirrored.mirror.needsKeyAccess

	for ctx.Err() == nil {
		err := r.ListAndWatchWithContext(ctx)
		delay := reconnectDelay()
		expected := err == nil || ctx.Err() != nil
		if apierrors.IsForbidden(err) && needsKeyAccess {
			delay = forbiddenDelay()
			expected = delay < time.Second
		}

		if !expected {
			c.watchErrors(resource, err)
		}
		backoff.Sleep(ctx, delay)
	}
}

// listWatch is a cache.ListerWatcherWithContext with consistent lists. It replaces resource version
// "0", which allows stale data, with a request for the latest state.
type listWatch struct {
	client     rest.Interface
	parameters runtime.ParameterCodec
	resource   string
	namespace  string
	fields     string
	list       func() runtime.Object
	// opened is called before the first event of each watch. lost is called when the watch ends.
	opened, lost func()
}

func (c *Client) newListWatch(gv schema.GroupVersion, resource string, list runtime.Object) *listWatch {
	return &listWatch{
		client:     c.groups[gv],
		parameters: c.parameters,
		resource:   resource,
		list:       list.DeepCopyObject,
		opened:     func() {},
		lost:       func() {},
	}
}

// notify makes l tell the Inbox when the watch of r opens or ends.
func (l *listWatch) notify(in *Inbox, r Resource) {
	l.opened = func() { in.Opened(r) }
	l.lost = func() { in.Lost(r) }
}

// withFields returns a copy of l that has a field selector.
func (l *listWatch) withFields(selector fields.Selector) *listWatch {
	selected := *l
	selected.fields = selector.String()
	return &selected
}

func (l *listWatch) request(o metav1.ListOptions) *rest.Request {
	o.FieldSelector = l.fields
	return l.client.Get().NamespaceIfScoped(l.namespace, l.namespace != "").Resource(l.resource).VersionedParams(&o, l.parameters).MaxRetries(0)
}

// ListWithContext lists the objects for a reflector, in one page. It replaces resource version "0", which
// allows stale data, with a request for the latest state, so that the proxy does not apply an outdated
// configuration.
func (l *listWatch) ListWithContext(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
	if o.ResourceVersion == "0" {
		o.ResourceVersion, o.ResourceVersionMatch = "", ""
	}
	// With a limit, a repeated list would return the old version, from which a restarted API server cannot watch.
	o.Limit = 0

	out := l.list()
	return out, l.request(o).Do(apiretry.ForInformer(ctx)).Into(out)
}

// IsWatchListSemanticsUnSupported makes the reflector list a single namespace instead of streaming it. For a
// stream, the API server would read the objects of all namespaces.
func (l *listWatch) IsWatchListSemanticsUnSupported() bool { return l.namespace != "" }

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
