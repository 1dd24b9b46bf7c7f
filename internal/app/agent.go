package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent"
	"fairlead.dev/fairlead/internal/agent/source/machine"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	capicontroller "fairlead.dev/fairlead/internal/manager/controller/capi"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

// DefaultClassPrefix precedes the class name in a Service's spec.loadBalancerClass.
const DefaultClassPrefix = "fairlead.dev"

// AgentOptions configures `fairlead agent`.
type AgentOptions struct {
	// Kubeconfig and Context select the tenant cluster. HubKubeconfig and HubContext select the hub.
	Kubeconfig, Context       string
	HubKubeconfig, HubContext string
	// TokenLifetime is the lifetime of renewed tokens for the hub. Zero disables renewal.
	TokenLifetime time.Duration
	// HubNamespace is the tenant's namespace in the hub. It defaults to the namespace of the hub
	// kubeconfig's context, and then to Tenant.
	HubNamespace string
	// Tenant is the name of the Tenant object in the hub. It defaults to HubNamespace.
	Tenant string
	Filter serviceclaim.Filter
	// NodeAddressType is the preferred type of Node address. It defaults to InternalIP.
	NodeAddressType v1.NodeAddressType
	// KubeProxyPort is the port of kube-proxy's health endpoint on the Nodes. It defaults to 10256.
	KubeProxyPort uint16
	// Management is for a Cluster API management cluster that is not the hub. The agent then also
	// copies LoadBalancers that target Machines to the hub.
	Management bool
	// Ingress also serves Ingresses, which needs the permissions in config/rbac/ingress.
	Ingress bool
	// SecretNamespaces, unless it is empty, lists the only namespaces in which Ingress support reads Secrets.
	SecretNamespaces []string
	// Tunnel lets the hub use this cluster's connectors. It needs the permissions in config/rbac/tunnel.
	Tunnel bool
	// TunnelKeyLifetime is how long a connector uses a key. It defaults to 30 days.
	TunnelKeyLifetime time.Duration
	// NodePorts replaces the probes of node ports in tests.
	NodePorts syncer.NodePorts
	// AllowLocalControlPlanes lets ExternalControlPlanes use loopback and link-local addresses.
	AllowLocalControlPlanes bool
	// ControlPlaneSourceRanges lists the CIDRs that can reach every control plane endpoint that is created for a Cluster.
	ControlPlaneSourceRanges []string
	// PollInterval shortens the polling of the Cluster API controllers in tests. Zero keeps the
	// defaults.
	PollInterval time.Duration
	// Metrics configures the metrics endpoint. The tenant cluster's API server checks scrapers'
	// tokens.
	Metrics MetricsOptions
	// HealthAddress is an optional listen address that serves only /healthz and /readyz.
	HealthAddress string
	// TrafficAddress is an optional listen address for the commands top and logs.
	TrafficAddress string
	// TrafficMetricsObjects is the number of objects that get their own traffic metrics. Zero disables those.
	TrafficMetricsObjects int
	LeaderElection        LeaderElection
	Logger                *slog.Logger
}

var errNoHubNamespace = errors.New("cannot determine this cluster's namespace in the hub; set --hub-namespace or --tenant, or set a namespace in the hub kubeconfig's context")

// RunAgent runs the agent until ctx is canceled. It loads the kubeconfigs of the tenant cluster and the hub.
// Without --hub-kubeconfig or --hub-context, both are the same cluster.
func RunAgent(ctx context.Context, o AgentOptions) error {
	if t := o.NodeAddressType; t != "" && t != v1.NodeInternalIP && t != v1.NodeExternalIP {
		return fmt.Errorf("invalid --node-address-type %q; use InternalIP or ExternalIP", t)
	}
	if err := validateSourceRanges(o.ControlPlaneSourceRanges); err != nil {
		return err
	}
	if o.TunnelKeyLifetime < 0 {
		return fmt.Errorf("invalid --tunnel-key-lifetime %s; use a positive duration", o.TunnelKeyLifetime)
	}
	tenant, err := kubeclient.LoadConfig(o.Kubeconfig, o.Context, "agent")
	if err != nil {
		return err
	}
	hub, namespace := tenant, ""
	if o.HubKubeconfig+o.HubContext == "" {
		o.TokenLifetime = 0 // The cluster is its own hub, and the kubelet renews the Pod's token.
	} else if hub, namespace, err = kubeclient.LoadConfigAndNamespace(o.HubKubeconfig, o.HubContext, "agent"); err != nil {
		return err
	}
	if o.HubNamespace, o.Tenant, err = hubNames(o.HubNamespace, o.Tenant, namespace); err != nil {
		return err
	}
	return RunAgentWith(ctx, tenant, hub, o)
}

// hubNames defaults the hub namespace and the tenant name. It ignores a context namespace of
// "default", which client-go returns when the kubeconfig sets none.
func hubNames(namespace, tenant, fromContext string) (string, string, error) {
	if namespace == "" && fromContext != "default" {
		namespace = fromContext
	}
	if namespace == "" {
		namespace = tenant
	}
	if tenant == "" {
		tenant = namespace
	}
	if namespace == "" {
		return "", "", errNoHubNamespace
	}
	return namespace, tenant, nil
}

// RunAgentWith is like RunAgent but takes client configurations. o.HubNamespace and o.Tenant must
// be set.
func RunAgentWith(ctx context.Context, tenant, hub *rest.Config, o AgentOptions) error {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return err
	}
	host, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("getting the hostname: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if o.Tunnel {
		go func() {
			if err := agent.GuardAliases(ctx, agent.Options{Tenant: tenant, Scheme: scheme, Logger: o.Logger}); err != nil {
				o.Logger.Error("failed to watch for the aliases of deleted Pods", "err", err)
			}
		}()
	}
	registry := prometheus.NewRegistry()
	if hub, err = o.renewToken(ctx, tenant, hub, registry); err != nil {
		return err
	}
	options := agent.Options{
		Tenant: tenant, Hub: hub, HubNamespace: o.HubNamespace, TenantName: o.Tenant,
		Instance: host + "_" + string(uuid.NewUUID()), Filter: o.Filter, NodeAddressType: o.NodeAddressType,
		Ingress: o.Ingress, NodePorts: o.NodePorts, Scheme: scheme, Logger: o.Logger,
		SecretNamespaces:      o.SecretNamespaces,
		TrafficMetricsObjects: o.TrafficMetricsObjects,
		KubeProxyPort:         o.KubeProxyPort,
		Tunnel:                o.Tunnel,
		TunnelKeyLifetime:     o.TunnelKeyLifetime,
		Watches:               watchhealth.NewMonitor(),
	}
	lock, err := leaderLock(tenant, v1alpha1.AgentLease, o.LeaderElection, nil) // The agent reports its watches in the hub.
	if err != nil {
		return err
	}
	registrar, err := agent.NewRegistrar(options)
	if err != nil {
		return fmt.Errorf("running the agent: %w", err)
	}
	all := supervisor{Logger: o.Logger, Metrics: o.Metrics, Process: registry, API: tenant, HealthAddress: o.HealthAddress, WaitReason: registrar.WaitReason, New: func(ctx context.Context) (*instance, error) {
		session, err := registrar.Register(ctx)
		if err != nil {
			return nil, err
		}
		return newAgent(o, options, lock, registrar, session)
	}}
	if err := all.run(ctx); err != nil && (ctx.Err() == nil || !errors.Is(err, ctx.Err())) {
		return fmt.Errorf("running the agent: %w", err)
	}
	return nil
}

// capiSetup returns a function that adds the Cluster API controllers to an agent in a management
// cluster with a remote hub.
func capiSetup(cluster *rest.Config, scheme *runtime.Scheme, metrics prometheus.Registerer, o AgentOptions) machine.SetupFunc {
	return func(mgr manager.Manager, hub machine.Hub) (func(types.NamespacedName), error) {
		watcher, err := client.NewWithWatch(apiretry.WithReconnect(cluster), client.Options{Scheme: scheme, Mapper: mgr.GetRESTMapper()})
		if err != nil {
			return nil, fmt.Errorf("creating the management cluster client: %w", err)
		}
		m := &setup.Manager{Manager: mgr, Logger: o.Logger, Client: mgr.GetClient(), Watcher: watcher, Component: "fairlead-agent", Poll: o.PollInterval}
		return capicontroller.SetupRemote(m, hub, capicontroller.Options{
			Metrics:                 metrics,
			AllowLocalControlPlanes: o.AllowLocalControlPlanes,
			SourceRanges:            o.ControlPlaneSourceRanges,
		})
	}
}

// newAgent builds the agent's controllers for one session with the hub. The supervisor calls it at startup, and
// again whenever the controllers must restart, for example after losing leadership.
func newAgent(o AgentOptions, options agent.Options, lock resourcelock.Interface, registrar *agent.Registrar, session *agent.Session) (*instance, error) {
	registry := prometheus.NewRegistry()
	options.Metrics = registry
	if o.Management {
		options.SetupMachines = capiSetup(options.Tenant, options.Scheme, registry, o)
	}
	election := manager.Options{}
	o.LeaderElection.applyTo(&election, lock)
	mgr, err := agent.NewManager(options, election)
	if err != nil {
		return nil, err
	}
	waitForSync, err := agent.Setup(mgr, options, registrar, session)
	if err != nil {
		return nil, err
	}
	if err := o.addTrafficServer(mgr, options.Tenant, options.Hub); err != nil {
		return nil, err
	}
	o.Logger.Info("starting agent", "hubNamespace", o.HubNamespace, "tenant", o.Tenant, "classPrefix", o.Filter.ClassPrefix, "unclassed", o.Filter.Unclassed)
	return newInstance(mgr, registry, waitForSync)
}

// CleanupAgent removes everything that the agent wrote to a cluster's Services, Ingresses and
// Gateway API objects. Use it after the Tenant is permanently deleted. It reads only Kubeconfig,
// Context, Filter and Logger from o.
func CleanupAgent(ctx context.Context, o AgentOptions, retries apiretry.Command) error {
	cfg, err := kubeclient.LoadConfig(o.Kubeconfig, o.Context, "agent")
	if err != nil {
		return err
	}
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return err
	}
	tenant, err := gatewayapi.NewClient(apiretry.WithRetries(cfg, retries), client.Options{Scheme: scheme})
	if err != nil {
		return fmt.Errorf("creating the cluster client: %w", err)
	}
	return apiretry.Do(ctx, func() error { return cleanupTenant(ctx, tenant, o) })
}

// cleanupTenant removes what the agent left in a tenant cluster, such as finalizers, status and its own
// Services, after the Tenant was permanently deleted. It does not contact the hub. It continues after an error,
// and is safe to retry.
func cleanupTenant(ctx context.Context, tenant client.Client, o AgentOptions) error {
	cleaned, err := leftovers.RemoveFromServices(ctx, tenant, o.Filter, o.Logger)
	o.Logger.Info("cleaned up Services", "services", cleaned)
	ingressErr := leftovers.RemoveFromIngresses(ctx, tenant, o.Logger)
	gatewayErr := leftovers.RemoveFromGateways(ctx, tenant, o.Logger)
	probeErr := leftovers.RemoveProbeService(ctx, tenant)
	if err := errors.Join(err, ingressErr, gatewayErr, probeErr); err != nil {
		return fmt.Errorf("failed to clean up some objects; run the command again: %w", err)
	}
	return nil
}

// DefaultTrafficMetricsObjects bounds the number of series that an agent exports for traffic.
const DefaultTrafficMetricsObjects = 2000
