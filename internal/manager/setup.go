package manager

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/backend/contour"
	"fairlead.dev/fairlead/internal/manager/backend/external"
	"fairlead.dev/fairlead/internal/manager/backend/provider"
	"fairlead.dev/fairlead/internal/manager/backend/proxy"
	"fairlead.dev/fairlead/internal/manager/backend/service"
	"fairlead.dev/fairlead/internal/manager/controller/addresspool"
	"fairlead.dev/fairlead/internal/manager/controller/autojoin"
	capicontroller "fairlead.dev/fairlead/internal/manager/controller/capi"
	"fairlead.dev/fairlead/internal/manager/controller/class"
	"fairlead.dev/fairlead/internal/manager/controller/dns"
	"fairlead.dev/fairlead/internal/manager/controller/externallb"
	"fairlead.dev/fairlead/internal/manager/controller/keyaccess"
	"fairlead.dev/fairlead/internal/manager/controller/loadbalancer"
	"fairlead.dev/fairlead/internal/manager/controller/multicluster"
	"fairlead.dev/fairlead/internal/manager/controller/proxyfencing"
	"fairlead.dev/fairlead/internal/manager/controller/proxyhealth"
	"fairlead.dev/fairlead/internal/manager/controller/proxyplacement"
	"fairlead.dev/fairlead/internal/manager/controller/proxypool"
	"fairlead.dev/fairlead/internal/manager/controller/route"
	"fairlead.dev/fairlead/internal/manager/controller/targetgroup"
	"fairlead.dev/fairlead/internal/manager/controller/tenant"
	"fairlead.dev/fairlead/internal/manager/controller/tunnel"
	"fairlead.dev/fairlead/internal/manager/leader"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"fairlead.dev/fairlead/internal/manager/recovery/adoption"
	"fairlead.dev/fairlead/internal/manager/recovery/epoch"
	"fairlead.dev/fairlead/internal/manager/recovery/leaserefresh"
	"github.com/prometheus/client_golang/prometheus"
	discoveryv1 "k8s.io/api/discovery/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

// ControllerNames returns the names of all controllers.
func ControllerNames() []string {
	return append([]string{tenant.Name, class.Name, addresspool.Name, loadbalancer.Name, route.Name,
		targetgroup.Name, multicluster.Name, dns.Name, tunnel.Name}, capicontroller.Names()...)
}

// Intervals overrides production intervals, so that tests need not wait for them. A zero field
// keeps the default.
type Intervals struct {
	// ProxyLease is how long a proxy stays live without renewing its Lease.
	ProxyLease time.Duration
	// Poll is how often the Cluster API controllers check state that they cannot watch, such as
	// missing CRDs and RBAC permissions.
	Poll time.Duration
}

// Options configures the controllers.
type Options struct {
	Intervals Intervals
	Logger    *slog.Logger
	// Controllers is the subset of ControllerNames to run.
	Controllers []string
	// Watcher lists and watches ProxyReports.
	Watcher client.WithWatch
	// WriteFence blocks writes after a loss of leadership or a hub restore. If it is nil, all writes
	// are allowed.
	WriteFence *leader.WriteFence
	Metrics    prometheus.Registerer
	// AllowLocalControlPlanes lets ExternalControlPlanes use loopback and link-local addresses.
	AllowLocalControlPlanes bool
	// ControlPlaneSourceRanges lists the CIDRs that can reach every control plane endpoint that is created for a Cluster.
	ControlPlaneSourceRanges []string
	// AutoJoin says which labeled Clusters become Tenants. Setup sets its AllowLocal.
	AutoJoin autojoin.Options
	// DNSResolver is the host and port of the DNS server for DNSResolvable, or "" for the system's.
	DNSResolver string
	// TunnelAliasRange is the result of tunnel.ParseAliasRange.
	TunnelAliasRange netip.Prefix
	// ProxyPlacement limits the number of the hub's Nodes that run a proxy.
	ProxyPlacement proxyplacement.Options
}

// Setup assembles Fairlead's manager process. It registers the cache indexes and metrics, creates the state
// that controllers share, such as the address allocator and the proxy tracker, and adds the enabled
// controllers to mgr. If o has a write fence, the controllers' client checks it before each write.
func Setup(ctx context.Context, mgr manager.Manager, o Options) error {
	if err := mgr.GetFieldIndexer().IndexField(ctx, &v1alpha1.Tenant{}, kube.TenantByNamespace, func(obj client.Object) []string {
		if t, ok := obj.(*v1alpha1.Tenant); ok {
			return []string{t.NamespaceName()}
		}
		return nil
	}); err != nil {
		return fmt.Errorf("indexing tenants: %w", err)
	}
	if err := mgr.GetFieldIndexer().IndexField(ctx, &discoveryv1.EndpointSlice{},
		service.SlicesByService, service.ServiceOf); err != nil {
		return fmt.Errorf("indexing endpoint slices: %w", err)
	}
	if err := mgr.GetFieldIndexer().IndexField(ctx, &v1alpha1.Address{},
		targetgroup.AddressesByNamespace, targetgroup.HolderNamespaces); err != nil {
		return fmt.Errorf("indexing addresses: %w", err)
	}
	for _, index := range overlap.Indexes() {
		if err := mgr.GetFieldIndexer().IndexField(ctx, index.Object, index.Field, index.Keys); err != nil {
			return fmt.Errorf("indexing %T by %s: %w", index.Object, index.Field, err)
		}
	}
	m := &setup.Manager{
		Manager: mgr, Logger: o.Logger, Client: mgr.GetClient(), Watcher: o.Watcher,
		Component: "fairlead-manager", SyncTimeout: 10 * time.Minute, Poll: o.Intervals.Poll,
	}
	if o.WriteFence != nil {
		m.Client = leader.Client(m.Client, o.WriteFence.Check)
	}
	s := newState(m, o)
	m.WaitReady = s.waitForSync
	if err := errors.Join(mgr.Add(s.runner), s.addEventHandlers(ctx)); err != nil {
		return err
	}
	o.Metrics.MustRegister(addresspool.NewCollector(s.pools), tenant.NewCollector(s.tenants), proxyhealth.NewCollector(s.tracker))
	o.Metrics.MustRegister(s.external)
	backends := s.backends()
	for name, controllers := range s.controllers(backends) {
		if !slices.Contains(o.Controllers, name) {
			continue
		}
		for _, c := range controllers {
			if err := c.SetupWithManager(m); err != nil {
				return fmt.Errorf("setting up controller %s: %w", name, err)
			}
		}
	}
	if slices.Contains(o.Controllers, loadbalancer.Name) {
		if err := externallb.SetupEndpoints(ctx, m, s.tracker); err != nil {
			return err
		}
	}
	o.AutoJoin.AllowLocal = o.AllowLocalControlPlanes
	if err := autojoin.Setup(m, o.AutoJoin); err != nil {
		return err
	}
	if err := proxyplacement.Setup(m, o.ProxyPlacement); err != nil {
		return err
	}
	return capicontroller.Setup(m, capicontroller.Options{
		Controllers:             o.Controllers,
		Metrics:                 o.Metrics,
		Versions:                s.versions,
		ProxyTracker:            s.tracker,
		Backends:                backends,
		AllowLocalControlPlanes: o.AllowLocalControlPlanes,
		SourceRanges:            o.ControlPlaneSourceRanges,
	})
}

// backends returns one backend for each translate.BackendType. The proxy backend must come first, because
// the first backend of a Registry is the default.
func (s *state) backends() backend.Registry {
	m := s.mgr
	proxies := proxy.New(proxy.Options{
		Logger:    s.logger(loadbalancer.Name),
		Client:    m.Client,
		Allocator: s.allocator,
		Tracker:   s.tracker,
		Versions:  s.versions,
		Metrics:   proxy.NewMetrics(s.Metrics),
		Queue:     s.loadBalancers, Addresses: s.addresses.Queue, QuotaUsed: s.services.Count, ProxiesFor: s.groups.Proxies, Now: time.Now,
	})
	return backend.Registry{
		proxies,
		provider.New(provider.Options{
			Logger:        s.Logger.With("part", "provider"),
			Client:        m.Client,
			Cache:         m.GetCache(),
			Reader:        m.GetAPIReader(),
			RESTMapper:    m.GetRESTMapper(),
			StartInformer: m.StartInformer, Now: time.Now,
			Allocator: s.allocator, AllocationRequest: proxies.AllocationRequest,
			QuotaUsed: func(namespace string) int {
				return s.allocator.UsageOf(namespace).LoadBalancers + s.services.Count(namespace)
			},
		}),
		s.services,
		external.Backend{},
		contour.New(),
	}
}

type controller interface {
	SetupWithManager(*setup.Manager) error
}

// controllers returns the controllers, keyed by their name in Options.Controllers.
func (s *state) controllers(backends backend.Registry) map[string][]controller {
	m, fencing := s.mgr, setup.Recorder[*v1alpha1.Proxy](s.mgr, "Fence")
	return map[string][]controller{
		class.Name:        {&class.Reconciler{Client: m.Client, Allocator: s.allocator}},
		addresspool.Name:  {s.pools, s.claims},
		targetgroup.Name:  {s.groups},
		dns.Name:          {dns.Controllers{Resolver: s.DNSResolver, Metrics: s.Metrics}},
		route.Name:        {route.New(m.Client, s.tracker, s.versions, backends), &keyaccess.Reconciler{Client: m.Client}},
		multicluster.Name: {&multicluster.Reconciler{Client: m.Client}},
		tunnel.Name: {tunnel.Controllers{
			AliasRange: s.TunnelAliasRange,
			Tracker:    s.tracker,
			NATOf:      s.allocator.NATOf,
			Metrics:    s.Metrics,
		}},
		tenant.Name: {
			s.tenants,
			epoch.New(epoch.Options{
				Logger:  s.logger("epoch"),
				Client:  m.Client,
				Tracker: s.tracker,
				Events:  setup.Recorder[*v1alpha1.Tenant](m, "Wait"),
				Now:     time.Now,
			}),
		},
		loadbalancer.Name: {
			loadbalancer.New(loadbalancer.Options{
				Logger: s.logger(loadbalancer.Name), Client: m.Client, Backends: backends, Queue: s.loadBalancers,
				Metrics: loadbalancer.NewMetrics(s.Metrics), Events: setup.Recorder[*clusterv1.LoadBalancer](m, "Reconcile"), Now: time.Now,
			}),
			s.addresses,
			s.external,
			proxyhealth.New(m.Client, s.tracker),
			proxypool.New(m.Client, s.tracker),
			adoption.New(adoption.Options{
				Logger:    s.logger("adoption"),
				Client:    m.Client,
				Allocator: s.allocator,
				Tracker:   s.tracker,
				Events:    fencing,
			}),
			leaserefresh.New(leaserefresh.Options{Logger: s.logger("leaserefresh"), Client: m.Client, Tracker: s.tracker}),
			proxyfencing.New(proxyfencing.Options{
				Logger: s.logger("proxyfencing"), Client: m.Client, Reader: m.GetAPIReader(), RESTMapper: m.GetRESTMapper(), Tracker: s.tracker,
				PoolsServedBy: s.allocator.PoolsServedBy, Events: fencing,
			}),
		},
	}
}
