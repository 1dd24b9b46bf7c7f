package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/source/directprobe"
	"fairlead.dev/fairlead/internal/agent/source/gateway"
	"fairlead.dev/fairlead/internal/agent/source/ingress"
	"fairlead.dev/fairlead/internal/agent/source/machine"
	"fairlead.dev/fairlead/internal/agent/source/node"
	"fairlead.dev/fairlead/internal/agent/source/previouscluster"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/agent/traffic"
	"fairlead.dev/fairlead/internal/agent/tunnel/aliases"
	"fairlead.dev/fairlead/internal/agent/tunnel/connectors"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/kube/skewclient"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"github.com/go-logr/logr"
	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/cluster"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

// shutdownTimeout is how long in-flight writes have to finish at shutdown.
const shutdownTimeout = 2 * time.Second

// Options configures an agent.
type Options struct {
	// Tenant and Hub are the client configs of the two clusters. The agent adds no rate limit to
	// them.
	Tenant, Hub *rest.Config
	// HubNamespace is the tenant's namespace in the hub.
	HubNamespace string
	// TenantName is the Tenant's name in the hub.
	TenantName string
	// Instance identifies this process in the Lease and in events.
	Instance string
	Filter   serviceclaim.Filter
	Scheme   *runtime.Scheme
	Logger   *slog.Logger
	// NodeAddressType is the preferred type of Node address. It defaults to InternalIP.
	NodeAddressType v1.NodeAddressType
	// KubeProxyPort is the port of kube-proxy's health endpoint on the Nodes. It defaults to 10256.
	KubeProxyPort uint16
	// SetupMachines adds the controllers for Cluster API Machines. Set it only in a management
	// cluster that is not the hub. If it is nil, the agent syncs only Services and their targets.
	SetupMachines machine.SetupFunc
	// Ingress enables the sources for Ingresses and Gateway API.
	Ingress bool
	// SecretNamespaces limits the Secrets that those sources read.
	SecretNamespaces secretcopy.Namespaces
	// Tunnel lets the hub use this cluster's connectors. It needs the permissions in config/rbac/tunnel.
	Tunnel bool
	// TunnelKeyLifetime is how long a connector uses a key. It defaults to 30 days.
	TunnelKeyLifetime time.Duration
	// NodePorts replaces the probes of node ports in tests.
	NodePorts syncer.NodePorts
	// Watches records the watches that fail, for the Lease. It may be nil.
	Watches *watchhealth.Monitor
	// Metrics is the registry for the agent's metrics.
	Metrics prometheus.Registerer
	// TrafficMetricsObjects is the number of objects that get their own traffic metrics. Zero disables those.
	TrafficMetricsObjects int
}

// ManagerOptions returns m with the agent's cache, REST mapper, logger and timeouts.
func ManagerOptions(o Options, m manager.Options) manager.Options {
	timeout := shutdownTimeout
	m.Scheme, m.MapperProvider, m.Cache = o.Scheme, newRESTMapper, tenantCache(o)
	m.NewCache = skewclient.NewCache(skew.Agent, metav1.NamespaceAll)
	m.Cache.DefaultWatchErrorHandler = o.Watches.HandleError
	if o.SetupMachines != nil {
		m.MapperProvider = newManagementRESTMapper
	}
	m.Logger = logr.FromSlogHandler(o.Logger.Handler())
	m.Metrics, m.HealthProbeBindAddress = metricsserver.Options{BindAddress: "0"}, "0"
	m.GracefulShutdownTimeout = &timeout
	// Wait indefinitely for an API server that is down at startup.
	m.Controller.CacheSyncTimeout = math.MaxInt64
	return m
}

// NewManager returns a controller-runtime manager for the tenant cluster.
func NewManager(o Options, m manager.Options) (manager.Manager, error) {
	mgr, err := manager.New(gatewayapi.WithConversion(apiretry.WithReconnect(o.Tenant)), ManagerOptions(o, m))
	if err != nil {
		return nil, fmt.Errorf("creating controller manager for the tenant cluster: %w", err)
	}
	return mgr, nil
}

// Setup adds the agent's controllers to mgr. mgr later stops with an error if the agent must
// register with the hub again, for example after a hub restore. After winning the leader election,
// the caller can use waitForSync to block until the tenant cluster and hub caches have synced.
func Setup(mgr manager.Manager, o Options, c *Registrar, b *Session) (waitForSync func(context.Context) error, err error) {
	m := syncer.NewMetrics(o.TenantName)
	l := &leaseRenewer{registrar: c, session: b, trigger: make(chan struct{}, 1), log: o.Logger, metrics: m}
	hubConfig := c.hubProber.WithReconnect(onReconnect(apiretry.WithRetryAfter(o.Hub), l.renewNow))
	hub, err := cluster.New(hubConfig, func(c *cluster.Options) {
		c.Scheme, c.MapperProvider, c.Cache, c.Logger = o.Scheme, newRESTMapper, hubCache(o.HubNamespace), mgr.GetLogger()
		c.NewCache = skewclient.NewCache(skew.Agent, o.HubNamespace)
		c.Cache.DefaultWatchErrorHandler = o.Watches.HandleHubError
	})
	if err != nil {
		return nil, fmt.Errorf("creating hub clients: %w", err)
	}
	if err := o.Metrics.Register(m.Registry); err != nil {
		return nil, fmt.Errorf("registering metrics: %w", err)
	}
	restMapper, err := newRESTMapper(hubConfig, nil)
	if err != nil {
		return nil, err
	}
	defaultsOptions := defaultsCache(o.HubNamespace)
	defaultsOptions.Scheme, defaultsOptions.Mapper = o.Scheme, restMapper
	defaultsOptions.DefaultWatchErrorHandler = o.Watches.HandleHubError
	defaultsHub, err := cache.New(hubConfig, defaultsOptions)
	if err != nil {
		return nil, fmt.Errorf("creating Tenant and LoadBalancerClass cache: %w", err)
	}
	l.newest = newestObjects(hub.GetCache(), o.HubNamespace)
	d := &defaults{hub: defaultsHub, tenantName: o.TenantName, changed: l.renewNow, log: o.Logger}
	events := newRecorder(mgr.GetClient(), o.Instance, b.clusterUID, o.Logger, m)
	env := &syncer.Env{
		Tenant: mgr.GetClient(), TenantLive: mgr.GetAPIReader(), Hub: hub.GetClient(), HubLive: hub.GetAPIReader(),
		HubAccess: syncer.NewHubAccess(hub.GetClient()),
		Pods:      mgr.GetCache(),
		Namespace: o.HubNamespace, ClusterUID: b.clusterUID, ClusterID: b.clusterID, HubUID: b.hubUID,
		NodeAddressType: o.NodeAddressType, Defaults: d, Emit: events.emit, Log: o.Logger, Metrics: m,
		KubeProxyPort: cmp.Or(o.KubeProxyPort, nodetargets.DefaultHealthPort),
		Watches:       o.Watches,

		SecretNamespaces: o.SecretNamespaces,
	}
	env.NodePorts = o.NodePorts
	if env.NodePorts == nil {
		env.NodePorts = node.NewPortProber(env)
	}
	env.Conflicts = syncer.NewConflictClient(env)
	env.Tenant = env.Conflicts
	if o.Tunnel {
		d.aliases = aliases.NewTable(env, mgr.GetClient(), o.TenantName, d.notify)
		env.Aliases = d.aliases
	}
	sources, err := newSources(managerWithClient{mgr, env.Tenant}, o, env)
	if err != nil {
		return nil, err
	}
	if o.Tunnel {
		sources = d.aliases.Before(sources)
	}
	for _, s := range sources {
		for _, spec := range s.Controllers() {
			if err := addController(mgr, hub, spec, o.Logger); err != nil {
				return nil, fmt.Errorf("creating controller %s: %w", spec.Name, err)
			}
		}
	}
	if err := addConnectorKeeper(mgr, hub.GetClient(), defaultsHub, o); err != nil {
		return nil, fmt.Errorf("setting up the connectors: %w", err)
	}
	if err := addTrafficMetrics(mgr, c.hubProber.WithReconnect(o.Hub), hub.GetCache(), o); err != nil {
		return nil, fmt.Errorf("setting up traffic metrics: %w", err)
	}
	e := &resyncer{sources: sources, registrar: c, session: b, onSynced: l.renewNow, log: o.Logger}
	for _, r := range []manager.Runnable{hub, d, events, l, e} {
		if err := mgr.Add(r); err != nil {
			return nil, fmt.Errorf("adding runnable to the controller manager: %w", err)
		}
	}
	return func(ctx context.Context) error { return waitForCaches(ctx, mgr.GetCache(), hub.GetCache(), sources) }, nil
}

// GuardAliases disables the tunnel aliases of deleted Pods until ctx ends, even while the hub is unreachable; see
// aliases.Guard. It has its own Pod cache, because the controller manager starts only after the agent has registered
// with the hub.
func GuardAliases(ctx context.Context, o Options) error {
	config := apiretry.WithReconnect(o.Tenant)
	mapper, err := newRESTMapper(config, nil)
	if err != nil {
		return err
	}
	pods, err := cache.New(config, cache.Options{Scheme: o.Scheme, Mapper: mapper, DefaultTransform: podtargets.TrimPod})
	if err != nil {
		return fmt.Errorf("creating the Pod cache: %w", err)
	}
	live, err := client.New(config, client.Options{Scheme: o.Scheme, Mapper: mapper})
	if err != nil {
		return fmt.Errorf("creating the cluster client: %w", err)
	}
	return aliases.Guard(ctx, pods, live, o.Logger)
}

// addConnectorKeeper makes the leader maintain the keys and peers of the tunnel's connectors. The Keeper also runs
// without a tunnel, to withdraw keys that were published earlier.
func addConnectorKeeper(mgr manager.Manager, hub client.Writer, settings cache.Cache, o Options) error {
	keeper := &connectors.Keeper{
		Enabled:     o.Tunnel,
		KeyLifetime: o.TunnelKeyLifetime,
		TenantName:  o.TenantName,
		Namespace:   o.HubNamespace,
		Settings:    settings,
		ClusterLive: mgr.GetAPIReader(),
		Cluster:     mgr.GetClient(),
		Hub:         hub,
		Logger:      o.Logger,
	}
	return mgr.Add(manager.RunnableFunc(func(ctx context.Context) error { return keeper.Run(ctx, settings) }))
}

// addTrafficMetrics exports the proxies' traffic counters for this cluster as Prometheus metrics of the agent.
func addTrafficMetrics(mgr manager.Manager, hubConfig *rest.Config, hub client.Reader, o Options) error {
	if o.TrafficMetricsObjects <= 0 {
		return nil
	}
	streams, err := stream.NewClient(hubConfig, stream.Manager)
	if err != nil {
		return err
	}
	collector := traffic.NewCollector(traffic.Options{
		Manager:    streams,
		Tenant:     o.HubNamespace,
		Hub:        hub,
		Routes:     o.Ingress,
		MaxObjects: o.TrafficMetricsObjects,
		Logger:     o.Logger,
	})
	return errors.Join(o.Metrics.Register(collector), mgr.Add(collector))
}

// managerWithClient makes the Cluster API controllers write through the same client as the sources.
type managerWithClient struct {
	manager.Manager
	client client.Client
}

func (m managerWithClient) GetClient() client.Client { return m.client }

// newSources returns one source for each kind of object that the agent syncs. After a hub restore
// they resync in this order: Nodes, LoadBalancers for Machines, Services, Ingresses, then Gateways.
func newSources(mgr manager.Manager, o Options, env *syncer.Env) ([]syncer.Source, error) {
	sources := []syncer.Source{node.NewSource(env), previouscluster.NewSource(env)}
	if o.SetupMachines != nil {
		s, err := machine.NewSource(env, mgr, o.SetupMachines)
		if err != nil {
			return nil, err
		}
		sources = append(sources, s)
	}
	probe := directprobe.NewSource(env)
	env.DirectProbe = probe
	sources = append(sources, probe, service.NewSource(env, o.Filter))
	if o.Ingress {
		sources = append(sources, ingress.NewSource(env), gateway.NewSource(env))
	}
	return sources, nil
}

// addController starts a source's controller with mgr, and connects each of its watches to the cache of the tenant
// cluster or of the hub.
func addController(mgr manager.Manager, hub cluster.Cluster, spec syncer.Controller, log *slog.Logger) error {
	skip := true // Skip the check for unique controller names, because several agents may run in one process.
	c, err := controller.New(spec.Name, mgr, controller.Options{
		Reconciler: newRetryingReconciler(spec.Reconciler, spec.Name, log), MaxConcurrentReconciles: spec.Workers, SkipNameValidation: &skip,
	})
	if err != nil {
		return err
	}
	caches := map[syncer.Cluster]cache.Cache{syncer.Tenant: mgr.GetCache(), syncer.Hub: hub.GetCache()}
	for _, w := range spec.Watches {
		if err := c.Watch(w.Source(caches[w.Cluster])); err != nil {
			return err
		}
	}
	return nil
}
