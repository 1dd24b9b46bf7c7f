package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"
)

const symbolLegend = `
  ✓ ok    ! warning    … waiting    ✗ broken    – skipped
`

const tenantDefault = " (default: the Tenant of --tenant-context, or else of the hub's own cluster)"

func newExplainCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "explain",
		Short: "Diagnose a Service, Ingress, Gateway, HTTPRoute, hostname, LoadBalancer, Route, Node, address or proxy",
		Long: `Check each stage that an object needs to serve traffic, and suggest a fix for the first stage that
fails. The output includes only the objects that your kubeconfig has permission to read. In a tenant
cluster's context, it shows what the agent reported there. If requests fail or time out, the command
prints what it has read and exits with code 2.
` + symbolLegend + exitCodes,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.AddCommand(
		newExplainServiceCommand(),
		newExplainLoadBalancerCommand(),
		newExplainNodeCommand(),
		newExplainAddressCommand(),
		newExplainProxyCommand(),
		newExplainIngressCommand(),
		newExplainRouteCommand(),
		newExplainHostnameCommand(),
		newExplainGatewayCommand(),
		newExplainListenerSetCommand(),
		newExplainGatewayRouteCommand("an", inspect.KindHTTPRoute),
		newExplainGatewayRouteCommand("a", inspect.KindGRPCRoute),
		newExplainGatewayRouteCommand("a", inspect.KindTLSRoute),
		newExplainLayer4RouteCommand(inspect.KindTCPRoute),
		newExplainLayer4RouteCommand(inspect.KindUDPRoute),
	)
	return withUsageExitCode(c)
}

func newExplainServiceCommand() *cobra.Command {
	o := tenantFlags{}
	namespace, connect := "", true
	c := &cobra.Command{
		Use:     "service NAME",
		Aliases: []string{"svc"},
		Short:   "Diagnose a Service in a tenant cluster",
		Long: `Check a Service's address allocation, proxies and targets, then try to connect to it.
With --tenant-context or --tenant-kubeconfig, also inspect the Service and its events in that cluster.
` + symbolLegend + exitCodes,
		Example: `  # Diagnose a Service of the hub's own cluster
  fairlead explain service web

  # Diagnose the Service default/web from the hub
  fairlead explain service web -n default --tenant prod-eu

  # Also inspect the tenant cluster, and print JSON
  fairlead explain service web --tenant-context prod-eu -o json`,
		Args: cobra.ExactArgs(1),
		RunE: runExplain(&o.hubFlags, func(ctx context.Context, hub *inspect.Hub, name string) (explain.Explanation, error) {
			key := types.NamespacedName{Namespace: namespace, Name: name}
			objects, hubNamespace, err := o.read(ctx, hub, func(t *inspect.Tenant, objects *inspect.Objects) error {
				return t.ReadService(ctx, key, objects)
			})
			if err != nil {
				return explain.Explanation{}, err
			}
			if err := hub.ReadEvents(ctx, inspect.LoadBalancerOf(hubNamespace, key), objects); err != nil {
				return explain.Explanation{}, err
			}
			e := explain.Service(objects, hubNamespace, key)
			if connect && ctx.Err() == nil {
				e.Connect(context.WithoutCancel(ctx), objects, hubNamespace, key) // Connect has its own timeout.
			}
			return e, nil
		}),
	}
	o.add(c, "name of the Tenant that owns the Service"+tenantDefault)
	c.Flags().BoolVar(&connect, "connect", connect, "also connect from this host to each address and TCP port of the Service")
	c.Flags().StringVarP(&namespace, "namespace", "n", "default", "namespace of the Service in the tenant cluster")
	c.ValidArgsFunction = completeFirstArg(func(cmd *cobra.Command) []string {
		var out []string
		for _, key := range o.names(cmd, inspect.NamesOfServices) {
			if in, name, _ := strings.Cut(key, "/"); in == namespace {
				out = append(out, name)
			}
		}
		return out
	})
	return withUsageExitCode(c)
}

func newExplainLoadBalancerCommand() *cobra.Command {
	o, remoteFlags := hubFlags{}, remoteHubFlags{}
	namespace := ""
	c := &cobra.Command{
		Use:     "loadbalancer NAME",
		Aliases: []string{"lb"},
		Short:   "Diagnose a LoadBalancer",
		Long: `Check a LoadBalancer's address allocation, proxies and targets.

In a management cluster that is separate from the hub, the command shows the status that the agent
copied from the hub. Use --hub-kubeconfig to inspect the hub directly.
` + exitCodes,
		Example: `  # Diagnose a LoadBalancer in the hub
  fairlead explain loadbalancer web-5f2c9x -n prod-eu

  # Diagnose a LoadBalancer in a separate management cluster
  fairlead explain loadbalancer my-cluster-api -n clusters --kubeconfig management.kubeconfig --hub-kubeconfig hub.kubeconfig`,
		Args: cobra.ExactArgs(1),
		RunE: runExplain(&o, func(ctx context.Context, hub *inspect.Hub, name string) (explain.Explanation, error) {
			key := types.NamespacedName{Namespace: namespace, Name: name}
			objects, err := hub.ReadNamespace(ctx, namespace)
			if err != nil {
				return explain.Explanation{}, err
			}
			if err := hub.ReadEvents(ctx, key, objects); err != nil {
				return explain.Explanation{}, err
			}
			remote, err := remoteFlags.read(ctx, &o.clusterFlags)
			if err != nil {
				return explain.Explanation{}, err
			}
			return explain.LoadBalancer(objects, key, remote), nil
		}),
	}
	o.add(c, "json", "yaml")
	c.Flags().StringVarP(&namespace, "namespace", "n", "default", "namespace of the LoadBalancer in the hub, or in the management cluster")
	remoteFlags.add(c)
	c.ValidArgsFunction = completeFirstArg(func(cmd *cobra.Command) []string {
		return o.candidates(cmd, inspect.NamesOfLoadBalancers, namespace)
	})
	return withUsageExitCode(c)
}

func newExplainNodeCommand() *cobra.Command {
	o := tenantFlags{}
	c := &cobra.Command{
		Use:   "node NAME",
		Short: "Show whether a tenant cluster's Node receives connections",
		Long: `Show whether a Node is a target, its drain progress and health check results, and the Services that
use it. With --tenant-context, also inspect the Node in the tenant cluster.
` + symbolLegend + exitCodes,
		Example: `  fairlead explain node node-2 --tenant prod-eu
  fairlead explain node node-2 --tenant-context prod-eu`,
		Args: cobra.ExactArgs(1),
		RunE: runExplain(&o.hubFlags, func(ctx context.Context, hub *inspect.Hub, name string) (explain.Explanation, error) {
			objects, hubNamespace, err := o.read(ctx, hub, func(t *inspect.Tenant, objects *inspect.Objects) error {
				return t.ReadNode(ctx, name, objects)
			})
			if err != nil {
				return explain.Explanation{}, err
			}
			return explain.Node(objects, hubNamespace, name), nil
		}),
	}
	o.add(c, "name of the Tenant that owns the Node"+tenantDefault)
	c.ValidArgsFunction = completeFirstArg(func(cmd *cobra.Command) []string { return o.names(cmd, inspect.NamesOfNodes) })
	return withUsageExitCode(c)
}

func newExplainAddressCommand() *cobra.Command {
	o := hubFlags{}
	namespace := ""
	c := &cobra.Command{
		Use:     "address ADDRESS",
		Aliases: []string{"addr"},
		Short:   "Show the allocation and status of an IP address",
		Long: `Show the AddressPool of an address, the LoadBalancers that hold or request it, and the proxies that
serve it. ADDRESS is a public or private IP address, a load balancer's hostname, or the name of an
Address object. With tenant credentials, set --hub-namespace; the output then covers only that
tenant's LoadBalancers.
` + symbolLegend + exitCodes,
		Example: `  fairlead explain address 192.0.2.7
  fairlead explain address fd00::7 --hub-namespace prod-eu`,
		Args: cobra.ExactArgs(1),
		RunE: runExplain(&o, func(ctx context.Context, hub *inspect.Hub, arg string) (explain.Explanation, error) {
			a, err := explain.ParseAddress(arg)
			if err != nil && !explain.IsHostname(arg) {
				return explain.Explanation{}, err
			}
			objects, err := readScope(ctx, hub, namespace)
			if err != nil {
				return explain.Explanation{}, err
			}
			if !a.IsValid() {
				return explain.PublicHostname(objects, arg), nil
			}
			return explain.Address(objects, a), nil
		}),
	}
	o.add(c, "json", "yaml")
	c.Flags().StringVar(&namespace, "hub-namespace", "", "read LoadBalancers only from this hub namespace; use if you cannot list all namespaces")
	c.ValidArgsFunction = completeFirstArg(func(cmd *cobra.Command) []string {
		return o.candidates(cmd, inspect.NamesOfAddresses, "")
	})
	return withUsageExitCode(c)
}

func newExplainProxyCommand() *cobra.Command {
	o := hubFlags{}
	c := &cobra.Command{
		Use:     "proxy NAME",
		Aliases: []string{"px"},
		Short:   "Show whether a proxy is live and up to date",
		Long: `Show whether a proxy is live and has applied the hub's configuration. The output also lists rejected
ports, unhealthy targets, and address releases that the proxy has not confirmed.
` + symbolLegend + exitCodes,
		Example: "  fairlead explain proxy edge-1",
		Args:    cobra.ExactArgs(1),
		RunE: runExplain(&o, func(ctx context.Context, hub *inspect.Hub, name string) (explain.Explanation, error) {
			objects, err := hub.ReadAll(ctx)
			if err != nil {
				return explain.Explanation{}, err
			}
			if objects.AnyForbidden("proxies", "leases", "proxyreports") {
				return explain.Explanation{}, fmt.Errorf("%s; this needs a hub administrator's kubeconfig",
					objects.Cannot("list Proxies, Leases or ProxyReports"))
			}
			return explain.Proxy(objects, name), nil
		}),
	}
	o.add(c, "json", "yaml")
	c.ValidArgsFunction = completeFirstArg(func(cmd *cobra.Command) []string {
		return o.candidates(cmd, inspect.NamesOfProxies, "")
	})
	return withUsageExitCode(c)
}

// readScope reads one namespace of the hub, or all of them if namespace is empty.
func readScope(ctx context.Context, hub *inspect.Hub, namespace string) (*inspect.Objects, error) {
	if namespace == "" {
		return hub.ReadAll(ctx)
	}
	return hub.ReadNamespace(ctx, namespace)
}

// runExplain returns a cobra RunE function that explains the named object, prints the result and
// sets the exit code.
func runExplain(
	o *hubFlags, diagnose func(context.Context, *inspect.Hub, string) (explain.Explanation, error),
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		o.defaultToTenantCluster()
		hub, err := o.hub()
		if err != nil {
			return ExitError{2, err}
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
		defer cancel()

		hub.Partial = true
		e, err := diagnose(ctx, hub, args[0])
		failures := errors.Join(hub.Failures...)
		if err != nil {
			return ExitError{2, errors.Join(failures, err)}
		}
		if failures != nil {
			e.AddFailures(hub.Failures)
			return ExitError{2, errors.Join(o.print(cmd, e, e.WriteText), fmt.Errorf("the result is incomplete: %w", hub.Failures[0]))}
		}
		return exitStatus(e.Served && !e.Degraded, o.print(cmd, e, e.WriteText))
	}
}
