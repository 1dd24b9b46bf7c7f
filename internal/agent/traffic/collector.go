package traffic

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/origin"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// overflowKind labels the sum of the objects beyond Options.MaxObjects.
const overflowKind = "Other"

// Options configures a Collector.
type Options struct {
	Manager *stream.Client
	// Tenant is the tenant's namespace in the hub, and Hub is a cache of that namespace.
	Tenant string
	Hub    client.Reader
	// Routes is true if the agent serves Ingresses and Gateways.
	Routes bool
	// MaxObjects is the number of objects that get their own series.
	MaxObjects int
	Logger     *slog.Logger
}

// Collector exports a tenant's traffic. It is a prometheus.Collector, and a manager.Runnable that
// runs on the leader. Other replicas export nothing, so that sums over replicas are correct.
type Collector struct {
	options Options
	metrics descriptions
	leading atomic.Bool

	mu             sync.Mutex
	connected      bool
	missingProxies int
	totals         map[telemetry.Object]telemetry.Counters
	// overflow is the traffic of overflowObjects, which have no entry in totals.
	overflow        telemetry.Counters
	overflowObjects sets.Set[telemetry.Object]
}

// NewCollector returns a Collector whose counters start at zero.
func NewCollector(o Options) *Collector {
	return &Collector{
		options:         o,
		metrics:         newDescriptions(),
		totals:          map[telemetry.Object]telemetry.Counters{},
		overflowObjects: sets.New[telemetry.Object](),
	}
}

// Start receives counters from the manager until ctx is done.
func (c *Collector) Start(ctx context.Context) error {
	c.leading.Store(true)
	defer c.leading.Store(false)

	// Scrapes also do this, but a cluster may have no Prometheus.
	go wait.UntilWithContext(ctx, c.syncObjects, 10*time.Minute)
	stream.KeepOpen(ctx, c.options.Logger, c.receive)
	return nil
}

// receive adds the manager's stream of traffic counters to the totals until the stream ends. It then marks the
// Collector as disconnected, which sets fairlead_traffic_up to 0.
func (c *Collector) receive(ctx context.Context) error {
	request := stream.Request{Type: stream.TypeCounters, Selector: telemetry.Selector{Tenant: c.options.Tenant}}
	err := c.options.Manager.Run(ctx, request, func(_ *stream.Conn, m stream.Message) error {
		if m.Increases != nil {
			c.add(m.Increases)
		}
		return nil
	})

	c.mu.Lock()
	defer c.mu.Unlock()
	c.connected = false
	return err
}

// add adds one message from the manager to the totals. Objects beyond MaxObjects share one total, which bounds the
// number of Prometheus series.
func (c *Collector) add(increases *stream.Increases) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.connected = true
	c.missingProxies = increases.MissingProxies

	for _, increase := range increases.Objects {
		total, tracked := c.totals[increase.Object]
		if tracked || len(c.totals) < c.options.MaxObjects {
			c.totals[increase.Object] = total.Add(increase.Counters)
			c.overflowObjects.Delete(increase.Object)
		} else {
			c.overflow = c.overflow.Add(increase.Counters)
			c.overflowObjects.Insert(increase.Object)
		}
	}
}

// syncObjects removes the series of deleted objects. It starts those of new objects at zero, so that
// Prometheus sees their first increase, but leaves half of the limit to objects with traffic.
func (c *Collector) syncObjects(ctx context.Context) {
	existing, err := c.listObjects(ctx)
	if err != nil {
		c.options.Logger.Debug("failed to list the objects that have traffic metrics", "err", err)
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.totals, func(object telemetry.Object, _ telemetry.Counters) bool { return !existing.Has(object) })
	c.overflowObjects = c.overflowObjects.Intersection(existing)

	for object := range existing {
		_, tracked := c.totals[object]
		kind, known := telemetry.LookupKind(object.Kind)
		if !tracked && known && !kind.Hub && len(c.totals) < c.options.MaxObjects/2 {
			c.totals[object] = telemetry.Counters{}
		}
	}
}

// listObjects returns the objects that can have traffic metrics: the origins of the tenant's LoadBalancers and Routes
// in the hub.
func (c *Collector) listObjects(ctx context.Context) (sets.Set[telemetry.Object], error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // The cache blocks until it has synced.
	defer cancel()
	inTenant := client.InNamespace(c.options.Tenant)

	balancers := &clusterv1.LoadBalancerList{}
	if err := c.options.Hub.List(ctx, balancers, inTenant); err != nil {
		return nil, err
	}
	routes := &v1alpha1.RouteList{}
	if c.options.Routes {
		if err := c.options.Hub.List(ctx, routes, inTenant); err != nil {
			return nil, err
		}
	}

	objects := sets.New[telemetry.Object]()
	for i := range balancers.Items {
		objects.Insert(origin.ObjectOf(lb.KindLoadBalancer, &balancers.Items[i]))
	}
	for i := range routes.Items {
		objects.Insert(origin.ObjectOf(lb.KindRoute, &routes.Items[i]))
	}
	return objects, nil
}

// Describe implements prometheus.Collector. It sends nothing, because only the leader has metrics.
func (c *Collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector. It exports, in the tenant cluster, the traffic that the proxies have
// counted for that cluster's objects. Only the leading agent exports it, so that sums over replicas are
// correct. Objects beyond the limit on series are summed under the kind Other.
func (c *Collector) Collect(out chan<- prometheus.Metric) {
	if !c.leading.Load() {
		return
	}
	c.syncObjects(context.Background())

	c.mu.Lock()
	defer c.mu.Unlock()
	up := 0.0
	if c.connected {
		up = 1
	}
	out <- prometheus.MustNewConstMetric(c.metrics.up, prometheus.GaugeValue, up)
	out <- prometheus.MustNewConstMetric(c.metrics.missingProxies, prometheus.GaugeValue, float64(c.missingProxies))
	out <- prometheus.MustNewConstMetric(c.metrics.overflowObjects, prometheus.GaugeValue, float64(len(c.overflowObjects)))

	for object, total := range c.totals {
		c.metrics.collect(out, object, total)
	}
	if c.overflow != (telemetry.Counters{}) {
		c.metrics.collect(out, telemetry.Object{Kind: overflowKind}, c.overflow)
	}
}
