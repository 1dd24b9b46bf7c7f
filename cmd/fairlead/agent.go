package main

import (
	"context"
	"log/slog"

	"fairlead.dev/fairlead/internal/agent/tunnel/connectors"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"github.com/spf13/cobra"
)

func newAgentCommand(log *app.LogOptions) *cobra.Command {
	o := app.AgentOptions{
		LeaderElection:        app.DefaultLeaderElection(),
		TrafficMetricsObjects: app.DefaultTrafficMetricsObjects,
	}
	o.LeaderElection.Enabled = false
	c := &cobra.Command{
		Use:   "agent",
		Short: "Sync a tenant cluster's Services and Nodes to the hub",
		Long: `Run the agent for one tenant cluster. The agent creates a LoadBalancer in the hub for each Service
and TargetGroups for the Nodes. It copies addresses, conditions and events back to the Services.

The agent handles these Services:
  - Type LoadBalancer with spec.loadBalancerClass PREFIX/CLASS, where PREFIX is --class-prefix and
    CLASS is a LoadBalancerClass in the hub.
  - Type LoadBalancer without spec.loadBalancerClass, unless --default-controller=false.
    The annotation fairlead.dev/class also selects a class.
  - Type NodePort with the annotation fairlead.dev/expose-nodeport set to "true" or PREFIX/CLASS.
  - Services of another load balancer controller with the annotation
    fairlead.dev/expose-loadbalancer set to "true" or PREFIX/CLASS. Traffic goes to that load
    balancer instead of the Nodes. Use --default-controller=false in such a cluster.
  - Services of another load balancer controller with the label fairlead.dev/take-over=true.
    Fairlead serves the addresses that the other controller has assigned.

With --ingress, the agent also serves Ingresses whose IngressClass has the controller
fairlead.dev/ingress, and Gateways whose GatewayClass has the controller fairlead.dev/gateway. It
copies their TLS Secrets to the hub.

A Tenant is bound to the first cluster that connects. An agent in any other cluster makes no
changes, stays unready, and reports the mismatch in its log and an event. If a Service disappears
without the agent observing its deletion, its address is retained for 24 hours.

Use --leader-elect to run multiple replicas. Existing load balancers keep working without an agent.`,
		Args: cobra.NoArgs,
		RunE: runWithLogger(log, func(ctx context.Context, logger *slog.Logger) error {
			o.Logger = logger
			return app.RunAgent(ctx, o)
		}),
	}
	f := c.Flags()
	f.StringVar(&o.Kubeconfig, "kubeconfig", "", "path to the tenant cluster's kubeconfig (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	f.StringVar(&o.Context, "context", "", "name of the kubeconfig context to use")
	f.StringVar(&o.HubKubeconfig, "hub-kubeconfig", "", "path to the hub's kubeconfig (default: this cluster is the hub)")
	addTokenLifetimeFlag(c, &o.TokenLifetime, "in the Secret fairlead-system/fairlead-hub-token")
	f.StringVar(&o.HubContext, "hub-context", "", "name of the context to use in --hub-kubeconfig")
	f.StringVar(&o.HubNamespace, "hub-namespace", "", "this cluster's namespace in the hub (default: the namespace in --hub-kubeconfig, or the Tenant's name)")
	f.StringVar(&o.Tenant, "tenant", "", "name of this cluster's Tenant in the hub (default: the hub namespace)")
	f.StringVar(&o.Filter.ClassPrefix, "class-prefix", app.DefaultClassPrefix, "spec.loadBalancerClass prefix (before the slash) of the Services that the agent handles")
	f.BoolVar(&o.Filter.Unclassed, "default-controller", true, "also handle Services that have no spec.loadBalancerClass")
	f.BoolVar(&o.Ingress, "ingress", false, "also serve Ingresses and Gateways; needs permission to read Secrets and create Services (Helm value ingress.enabled, or config/rbac/ingress)")
	f.StringSliceVar(&o.SecretNamespaces, "secret-namespaces", nil,
		"namespaces whose Secrets Ingresses and Gateways can use (Helm value ingress.secretNamespaces; default: all)")
	f.BoolVar(&o.AllowLocalControlPlanes, "allow-local-control-planes", false, "allow the kubeconfigs of ExternalControlPlanes to point to loopback and link-local addresses")
	f.StringVar((*string)(&o.NodeAddressType), "node-address-type", "InternalIP", "Node address that proxies connect to, InternalIP or ExternalIP; a Node without one uses the other")
	f.Uint16Var(&o.KubeProxyPort, "kube-proxy-health-port", nodetargets.DefaultHealthPort, "port of kube-proxy's healthzBindAddress, on which proxies check the Nodes")
	f.BoolVar(&o.Management, "management", false, "also sync LoadBalancers that target Machines, and drain Machines before deletion; for a Cluster API management cluster that is not the hub")
	addSourceRangesFlag(c, &o.ControlPlaneSourceRanges)
	f.BoolVar(&o.Tunnel, "tunnel", false,
		"configure this cluster's connectors if the Tenant has spec.tunnel (Helm value tunnel.enabled, or config/connector)")
	f.DurationVar(&o.TunnelKeyLifetime, "tunnel-key-lifetime", connectors.DefaultKeyLifetime, "how long a connector uses a WireGuard key")
	addMetricsFlags(c, &o.Metrics)
	f.StringVar(&o.TrafficAddress, "traffic-address", "", "listen address for the commands top and logs, behind the Service fairlead-agent-traffic (default: disabled)")
	f.StringVar(&o.HealthAddress, "health-address", "", "listen address that serves only /healthz and /readyz (default: disabled)")
	f.BoolVar(&o.LeaderElection.Enabled, "leader-elect", o.LeaderElection.Enabled, "enable leader election, using a Lease in the tenant cluster's fairlead-system namespace")
	c.AddCommand(newAgentCleanupCommand(log))
	return c
}
