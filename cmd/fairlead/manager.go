package main

import (
	"context"
	"log/slog"

	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/cli/command"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"github.com/spf13/cobra"
)

func newManagerCommand(log *app.LogOptions) *cobra.Command {
	o := app.ManagerOptions{LeaderElection: app.DefaultLeaderElection()}
	c := &cobra.Command{
		Use:   "manager",
		Short: "Run the controllers that allocate addresses and report status",
		Long: `Run the hub's controllers. They reconcile Tenants, LoadBalancerClasses, AddressPools, Addresses,
LoadBalancers and TargetGroups. For Cluster API, they also reconcile cluster endpoints and
externally managed control planes and infrastructure.

Replicas elect a leader with the Lease fairlead-manager in the namespace fairlead-system, which must
exist. A standby replica takes over within seconds. Existing load balancers keep working without a
manager, but new ones stay pending.`,
		Args: cobra.NoArgs,
		RunE: runWithLogger(log, func(ctx context.Context, logger *slog.Logger) error {
			o.Logger = logger
			return app.RunManager(ctx, o)
		}),
	}
	c.AddCommand(command.NewManagerCleanup())
	f := c.Flags()
	f.StringVar(&o.Kubeconfig, "kubeconfig", "", "path to the hub's kubeconfig (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	f.StringVar(&o.Context, "context", "", "name of the kubeconfig context to use")
	addMetricsFlags(c, &o.Metrics)
	f.StringVar(&o.TrafficAddress, "traffic-address", "", "listen address for traffic metrics and access logs, behind the Service fairlead-manager-traffic (default: disabled)")
	f.StringVar(&o.HealthAddress, "health-address", "", "listen address that serves only /healthz and /readyz (default: disabled)")
	f.BoolVar(&o.LeaderElection.Enabled, "leader-elect", o.LeaderElection.Enabled, "enable leader election")
	f.StringVar(&o.TunnelAliasRange, "tunnel-alias-range", tunneladdr.DefaultAliasRange,
		"unused IPv4 CIDR that stands for tunneled Pods on the proxy hosts; it needs one /16 for each tunnel, and one more")
	f.StringVar(&o.AutoJoinServer, "auto-join-server", "", "URL at which agents reach the hub; if set, Cluster API Clusters with the label fairlead.dev/join=true become tenants, which needs more permissions (Helm value autoJoin.server, or config/rbac/auto-join)")
	f.StringSliceVar(&o.AutoJoinNamespaces, "auto-join-namespaces", nil, "namespaces whose labeled Clusters become tenants (default: none)")
	f.StringSliceVar(&o.AutoJoinNetworks, "auto-join-networks", nil,
		"CIDRs within which those Clusters get the subnets of their nodes as target ranges (default: none, so they need a tunnel)")
	f.StringVar(&o.DNSResolver, "dns-resolver", "", "host:port of the DNS server that the DNSResolvable condition asks (default: the system's resolver)")
	f.BoolVar(&o.AllowLocalControlPlanes, "allow-local-control-planes", false, "allow the kubeconfigs of ExternalControlPlanes and joining Clusters to point to loopback and link-local addresses")
	addSourceRangesFlag(c, &o.ControlPlaneSourceRanges)
	f.StringVar(&o.ProxyPlacement.DaemonSet, "daemonset", "", "the proxies' DaemonSet in fairlead-hosts whose nodes the manager chooses, which needs config/rbac/proxy-placement (default: none)")
	f.IntVar(&o.ProxyPlacement.MaxNodes, "max-proxy-nodes", 5, "number of nodes on which --daemonset runs a proxy, or 0 for all")
	return c
}

// addSourceRangesFlag adds the flag that the manager shares with the agent of a management cluster.
func addSourceRangesFlag(c *cobra.Command, ranges *[]string) {
	c.Flags().StringSliceVar(ranges, "control-plane-source-ranges", nil,
		"CIDRs of the nodes, proxies and management cluster; new endpoints of Cluster API Clusters then admit only these, "+
			"and those in the Cluster's annotation fairlead.dev/source-ranges (default: all clients)")
}
