package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/compact"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/kube/skewclient"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	hubmanager "fairlead.dev/fairlead/internal/manager"
	"fairlead.dev/fairlead/internal/manager/controller/autojoin"
	"fairlead.dev/fairlead/internal/manager/controller/proxyplacement"
	"fairlead.dev/fairlead/internal/manager/controller/tunnel"
	"fairlead.dev/fairlead/internal/manager/leader"
	"fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/skew"
	"github.com/go-logr/logr"
	"github.com/prometheus/client_golang/prometheus"
	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

// ManagerLease is the Lease in the system namespace that the leading manager holds.
const ManagerLease = v1alpha1.ManagerLease

// ManagerOptions configures `fairlead manager`.
type ManagerOptions struct {
	Kubeconfig, Context string
	Metrics             MetricsOptions
	// HealthAddress is an optional listen address that serves only /healthz and /readyz.
	HealthAddress string
	// TrafficAddress is an optional listen address for traffic metrics and access logs.
	TrafficAddress string
	LeaderElection LeaderElection
	// Controllers lets tests run only some controllers. If it is empty, all of them run.
	Controllers []string
	Intervals   hubmanager.Intervals
	Logger      *slog.Logger
	// AllowLocalControlPlanes lets ExternalControlPlanes use loopback and link-local addresses.
	AllowLocalControlPlanes bool
	// ControlPlaneSourceRanges lists the CIDRs that can reach every control plane endpoint that is created for a Cluster.
	ControlPlaneSourceRanges []string
	// AutoJoinServer is the hub's URL for the agents of labeled Clusters, or "" to ignore the label.
	AutoJoinServer string
	// AutoJoinNamespaces lists the namespaces whose Clusters can join.
	AutoJoinNamespaces []string
	// AutoJoinNetworks lists the CIDRs that contain all target ranges of those Clusters.
	AutoJoinNetworks []string
	// DNSResolver is the host and port of the DNS server for DNSResolvable, or "" for the system's.
	DNSResolver string
	// TunnelAliasRange is the IPv4 CIDR for the aliases of tunneled targets, or "" for the default.
	TunnelAliasRange string
	// ProxyPlacement limits the number of the hub's Nodes that run a proxy.
	ProxyPlacement proxyplacement.Options
}

// autoJoin parses the --auto-join flags, with which the manager joins labeled Cluster API Clusters by itself.
func (o *ManagerOptions) autoJoin() (autojoin.Options, error) {
	options := autojoin.Options{Server: o.AutoJoinServer, Namespaces: o.AutoJoinNamespaces}
	for _, text := range o.AutoJoinNetworks {
		network, err := netip.ParsePrefix(text)
		if err != nil {
			return options, fmt.Errorf("--auto-join-networks must list CIDRs, such as 10.1.0.0/16: %w", err)
		}
		options.Networks = append(options.Networks, network.Masked())
	}
	return options, nil
}

// validateSourceRanges checks the flag --control-plane-source-ranges of the manager or the agent.
func validateSourceRanges(ranges []string) error {
	if _, err := endpoint.ParseSourceRanges(ranges); err != nil {
		return fmt.Errorf("--control-plane-source-ranges: %w", err)
	}
	return nil
}

// RunManager runs the manager until ctx is canceled.
func RunManager(ctx context.Context, o ManagerOptions) error {
	if err := validateSourceRanges(o.ControlPlaneSourceRanges); err != nil {
		return err
	}
	if _, _, err := net.SplitHostPort(o.DNSResolver); err != nil && o.DNSResolver != "" {
		return fmt.Errorf("--dns-resolver must be a host and a port, such as 192.0.2.53:53: %w", err)
	}
	if _, err := tunnel.ParseAliasRange(o.TunnelAliasRange); err != nil {
		return err
	}
	if _, err := o.autoJoin(); err != nil {
		return err
	}
	cfg, err := kubeclient.LoadConfig(o.Kubeconfig, o.Context, "manager")
	if err != nil {
		return err
	}
	cfg.DisableCompression = true // The manager runs near the API server, so compression only costs CPU time.
	return RunManagerWith(ctx, cfg, o)
}

// RunManagerWith runs the manager against the hub at cfg until ctx is canceled. It waits while the hub is
// unreachable, and starts over in the same process after losing leadership. It reads the leader Lease through a
// second lock, because a read through the first would change the resource version of the elector's next update.
func RunManagerWith(ctx context.Context, cfg *rest.Config, o ManagerOptions) error {
	if len(o.Controllers) == 0 {
		o.Controllers = hubmanager.ControllerNames()
	}
	watches := watchhealth.NewMonitor()
	lock, err := leaderLock(cfg, ManagerLease, o.LeaderElection, watches)
	if err != nil {
		return err
	}
	read, err := leaderLock(cfg, ManagerLease, o.LeaderElection, nil)
	if err != nil {
		return err
	}
	hub, err := newConnector(cfg, o.Logger)
	if err != nil {
		return err
	}
	all := supervisor{Logger: o.Logger, Metrics: o.Metrics, API: cfg, HealthAddress: o.HealthAddress, WaitReason: hub.WaitReason, New: func(ctx context.Context) (*instance, error) {
		return hub.connect(ctx, func() (*instance, error) {
			leading := leader.Options{Lock: lock, ReadLock: read, RenewDeadline: o.LeaderElection.RenewDeadline, Now: time.Now}
			return newManager(ctx, cfg, o, leading, watches)
		})
	}}
	if err := all.run(ctx); err != nil && (ctx.Err() == nil || !errors.Is(err, ctx.Err())) {
		return fmt.Errorf("running the manager: %w", err)
	}
	return nil
}

// newManager builds the manager's caches and controllers for one term of leadership. Their requests pass through a
// write fence, which blocks writes once leadership may be lost or the hub has been restored or replaced.
func newManager(
	ctx context.Context, cfg *rest.Config, o ManagerOptions, leading leader.Options, watches *watchhealth.Monitor,
) (*instance, error) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return nil, err
	}
	options := manager.Options{
		Scheme: scheme, Logger: logr.FromSlogHandler(o.Logger.Handler()), Cache: managerCache(), MapperProvider: newRESTMapper,
		Metrics: metricsserver.Options{BindAddress: "0"}, HealthProbeBindAddress: "0",
	}
	options.NewCache = skewclient.NewCache(skew.Manager, metav1.NamespaceAll)
	options.Cache.DefaultWatchErrorHandler = watches.HandleHubError
	if o.ProxyPlacement.DaemonSet != "" {
		options.Cache.ByObject[&appsv1.DaemonSet{}] = cache.ByObject{Namespaces: map[string]cache.Config{v1alpha1.ProxyPodNamespace: {}}}
	}
	if !o.LeaderElection.Enabled {
		leading.Lock, leading.ReadLock = nil, nil
	}
	var mgr manager.Manager
	leading.HubUID = func(ctx context.Context) (string, error) { return hubUID(ctx, mgr.GetAPIReader()) }
	fence := leader.New(leading)
	o.LeaderElection.applyTo(&options, fence)
	retryConfig := apiretry.WithReconnect(cfg)
	retryConfig.Wrap(func(next http.RoundTripper) http.RoundTripper { return leader.Transport(fence, next) })
	mgr, err = ctrl.NewManager(retryConfig, options)
	if err != nil {
		return nil, fmt.Errorf("creating the manager: %w", err)
	}
	if err := fence.RecordBaseline(ctx); err != nil {
		return nil, err
	}
	watcher, err := client.NewWithWatch(retryConfig, client.Options{Scheme: scheme})
	if err != nil {
		return nil, fmt.Errorf("creating the hub client: %w", err)
	}
	aliasRange, err := tunnel.ParseAliasRange(o.TunnelAliasRange)
	if err != nil {
		return nil, err
	}
	autoJoin, err := o.autoJoin()
	if err != nil {
		return nil, err
	}
	registry := prometheus.NewRegistry()
	controllers := hubmanager.Options{
		Logger:                   o.Logger,
		Controllers:              o.Controllers,
		Watcher:                  watcher,
		Metrics:                  registry,
		WriteFence:               fence,
		Intervals:                o.Intervals,
		AllowLocalControlPlanes:  o.AllowLocalControlPlanes,
		ControlPlaneSourceRanges: o.ControlPlaneSourceRanges,
		AutoJoin:                 autoJoin,
		DNSResolver:              o.DNSResolver,
		TunnelAliasRange:         aliasRange,
		ProxyPlacement:           o.ProxyPlacement,
	}
	if err := hubmanager.Setup(ctx, mgr, controllers); err != nil {
		return nil, err
	}
	if err := o.addTrafficServer(mgr, cfg); err != nil {
		return nil, err
	}
	o.Logger.Info("starting manager", "controllers", o.Controllers, "leaderElection", o.LeaderElection.Enabled)
	l, err := newInstance(mgr, registry, nil)
	if err != nil {
		return nil, err
	}
	l.fence = fence
	return l, nil
}

// hubUID returns the UID of the hub's kube-system namespace, by which the write fence notices that the hub
// was replaced. It fails if the hub's resource versions are not integers, because the manager must be able to
// compare them.
func hubUID(ctx context.Context, hub client.Reader) (string, error) {
	n := &metav1.PartialObjectMetadata{}
	n.SetGroupVersionKind(kube.NamespaceKind)
	if err := hub.Get(ctx, types.NamespacedName{Name: metav1.NamespaceSystem}, n); err != nil {
		return "", fmt.Errorf("reading namespace %s: %w", metav1.NamespaceSystem, err)
	}
	if err := proxystate.CheckVersions(n.ResourceVersion); err != nil {
		return "", err
	}
	return string(n.UID), nil
}

// managerCache returns cache options that keep only the objects and fields that the controllers
// read.
func managerCache() cache.Options {
	hasTenant, err := labels.NewRequirement(v1alpha1.LabelTenant, selection.Exists, nil)
	if err != nil {
		panic(fmt.Sprintf("invalid label constant %s: %v", v1alpha1.LabelTenant, err))
	}
	tenantOwned := cache.ByObject{Label: labels.NewSelector().Add(*hasTenant)}
	hasLoadBalancer, err := labels.NewRequirement(v1alpha1.LabelLoadBalancerName, selection.Exists, nil)
	if err != nil {
		panic(fmt.Sprintf("invalid label constant %s: %v", v1alpha1.LabelLoadBalancerName, err))
	}
	served := cache.ByObject{Label: labels.NewSelector().Add(*hasLoadBalancer)}
	return cache.Options{
		DefaultTransform: cache.TransformStripManagedFields(),
		ByObject: map[client.Object]cache.ByObject{
			&coordinationv1.Lease{}: {Namespaces: map[string]cache.Config{
				v1alpha1.SystemNamespace: {},
				cache.AllNamespaces:      {FieldSelector: fields.OneTermEqualSelector("metadata.name", v1alpha1.AgentLease)},
			}},
			&clusterv1.LoadBalancer{}:    {Transform: compactWith(compact.LoadBalancer)},
			&v1alpha1.Address{}:          {Transform: compactWith(compact.Address)},
			&v1alpha1.TargetGroup{}:      {Transform: trimTargetGroup},
			&corev1.Node{}:               {Transform: trimNode},
			&corev1.Service{}:            served,
			&discoveryv1.EndpointSlice{}: served,
			&corev1.ServiceAccount{}:     tenantOwned,
			&corev1.ResourceQuota{}:      tenantOwned,
			&rbacv1.RoleBinding{}:        tenantOwned,
			&corev1.ConfigMap{}:          {Field: fields.OneTermEqualSelector("metadata.name", tenantcopy.Name)},
		},
	}
}

// compactWith returns a cache transform that saves memory for a kind of which a hub has very many objects. It drops
// the managed fields, and calls shrink on each new object.
func compactWith[T client.Object](shrink func(T)) func(any) (any, error) {
	return func(in any) (any, error) {
		// An object without managed fields may be in the cache already, and must not be modified.
		if o, ok := in.(T); ok && o.GetManagedFields() != nil {
			o.SetManagedFields(nil)
			shrink(o)
		}
		return in, nil
	}
}

// trimNode drops unused fields, such as images, from cached Nodes to save memory. This is safe
// because the manager only patches individual Node labels and annotations.
func trimNode(in any) (any, error) {
	if n, ok := in.(*corev1.Node); ok {
		trimmed := machines.Trim(n)
		trimmed.Spec.Taints = n.Spec.Taints
		trimmed.Spec.Unschedulable = n.Spec.Unschedulable
		return trimmed, nil
	}
	return in, nil
}

// maxAnnotationLength exceeds the length of any valid value of the annotations that trimTargetGroup keeps.
const maxAnnotationLength = 1024

// trimTargetGroup drops the annotations that the manager does not read from cached TargetGroups,
// so that tenants cannot fill the manager's memory. The hub's copy keeps its annotations, because the
// manager never writes back a whole cached object.
func trimTargetGroup(in any) (any, error) {
	out, err := cache.TransformStripManagedFields()(in)
	if g, ok := out.(*v1alpha1.TargetGroup); ok && len(g.Annotations) > 0 {
		_, disabled := g.Annotations[clusterv1.DisabledAnnotation]
		all := g.Annotations

		g.Annotations = nil
		if disabled {
			metav1.SetMetaDataAnnotation(&g.ObjectMeta, clusterv1.DisabledAnnotation, "")
		}
		for _, key := range []string{v1alpha1.AnnotationOrigin, v1alpha1.AnnotationIgnorableFields, skew.AnnotationUnknown} {
			if value := all[key]; value != "" {
				metav1.SetMetaDataAnnotation(&g.ObjectMeta, key, strings.Clone(value[:min(len(value), maxAnnotationLength)]))
			}
		}
	}
	return out, err
}
