package command

import (
	"context"
	"errors"
	"strings"

	"fairlead.dev/fairlead/internal/cli"
	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"
)

const signs = `
  ✓ ok    ! warning    … waiting    ✗ broken    – skipped
`

func newExplainCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "explain",
		Short: "Diagnose a Service, LoadBalancer, Node, address or proxy",
		Long: `Check each stage that an object needs to serve traffic, and suggest a fix for the first stage that
fails. The output includes only the objects that your kubeconfig has permission to read.
` + signs + exitCodes,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.AddCommand(newExplainServiceCommand(), newExplainLoadBalancerCommand(), newExplainNodeCommand(), newExplainAddressCommand(), newExplainProxyCommand())
	return asks(c)
}

func newExplainServiceCommand() *cobra.Command {
	o := tenantFlags{}
	namespace, connect := "", true
	c := &cobra.Command{
		Use:     "service NAME",
		Aliases: []string{"svc"},
		Short:   "Diagnose a Service in a tenant cluster",
		Long: `Check a Service's address allocation, proxies and targets, then try to connect to it.
With --tenant-kubeconfig, also inspect the Service and its events in the tenant cluster.
` + signs + exitCodes,
		Example: `  # Diagnose the Service default/web from the hub
  fairlead explain service web -n default --tenant prod-eu

  # Also inspect the tenant cluster, and print JSON
  fairlead explain service web --tenant prod-eu --tenant-kubeconfig prod-eu.kubeconfig -o json`,
		Args: cobra.ExactArgs(1),
		RunE: explains(&o.hubFlags, func(ctx context.Context, hub *cli.Hub, name string) (cli.Explanation, error) {
			key := types.NamespacedName{Namespace: namespace, Name: name}
			objects, at, err := o.read(ctx, hub, func(t *cli.Tenant, objects *cli.Objects) error { return t.ReadService(ctx, key, objects) })
			if err != nil {
				return cli.Explanation{}, err
			}
			if err := hub.ReadEvents(ctx, cli.LoadBalancerOf(at, key), objects); err != nil {
				return cli.Explanation{}, err
			}
			e := cli.ExplainService(objects, at, key)
			if connect {
				e.Connect(context.WithoutCancel(ctx), objects, at, key) // Connect has its own timeout.
			}
			return e, nil
		}),
	}
	o.add(c, "name of the Tenant that owns the Service")
	c.Flags().BoolVar(&connect, "connect", connect, "also connect from this host to each address and TCP port of the Service")
	c.Flags().StringVarP(&namespace, "namespace", "n", "default", "namespace of the Service in the tenant cluster")
	c.ValidArgsFunction = oneName(func(cmd *cobra.Command) []string {
		var out []string
		for _, key := range o.names(cmd, cli.NamesOfServices) {
			if in, name, _ := strings.Cut(key, "/"); in == namespace {
				out = append(out, name)
			}
		}
		return out
	})
	return asks(c)
}

func newExplainLoadBalancerCommand() *cobra.Command {
	o, elsewhere := hubFlags{}, elsewhereFlags{}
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
		RunE: explains(&o, func(ctx context.Context, hub *cli.Hub, name string) (cli.Explanation, error) {
			key := types.NamespacedName{Namespace: namespace, Name: name}
			objects, err := hub.Namespace(ctx, namespace)
			if err != nil {
				return cli.Explanation{}, err
			}
			if err := hub.ReadEvents(ctx, key, objects); err != nil {
				return cli.Explanation{}, err
			}
			looked, err := elsewhere.read(ctx)
			if err != nil {
				return cli.Explanation{}, err
			}
			return cli.ExplainLoadBalancer(objects, key, looked), nil
		}),
	}
	o.add(c, "json", "yaml")
	c.Flags().StringVarP(&namespace, "namespace", "n", "default", "namespace of the LoadBalancer in the hub, or in the management cluster")
	elsewhere.add(c)
	c.ValidArgsFunction = oneName(func(cmd *cobra.Command) []string { return o.candidates(cmd, cli.NamesOfLoadBalancers, namespace) })
	return asks(c)
}

func newExplainNodeCommand() *cobra.Command {
	o := tenantFlags{}
	c := &cobra.Command{
		Use:   "node NAME",
		Short: "Show whether a tenant cluster's Node receives connections",
		Long: `Show whether a Node is a target, its drain progress and health check results, and the Services that
use it. With --tenant-kubeconfig, also inspect the Node in the tenant cluster.
` + signs + exitCodes,
		Example: `  fairlead explain node node-2 --tenant prod-eu
  fairlead explain node node-2 --tenant prod-eu --tenant-kubeconfig prod-eu.kubeconfig`,
		Args: cobra.ExactArgs(1),
		RunE: explains(&o.hubFlags, func(ctx context.Context, hub *cli.Hub, name string) (cli.Explanation, error) {
			objects, at, err := o.read(ctx, hub, func(t *cli.Tenant, objects *cli.Objects) error { return t.ReadNode(ctx, name, objects) })
			if err != nil {
				return cli.Explanation{}, err
			}
			return cli.ExplainNode(objects, at, name), nil
		}),
	}
	o.add(c, "name of the Tenant that owns the Node")
	c.ValidArgsFunction = oneName(func(cmd *cobra.Command) []string { return o.names(cmd, cli.NamesOfNodes) })
	return asks(c)
}

func newExplainAddressCommand() *cobra.Command {
	o := hubFlags{}
	namespace := ""
	c := &cobra.Command{
		Use:     "address ADDRESS",
		Aliases: []string{"addr"},
		Short:   "Show the allocation and status of an IP address",
		Long: `Show the AddressPool of an address, the LoadBalancers that hold or request it, and the proxies that
serve it. ADDRESS is an IP address or the name of an Address object. With tenant credentials, set
--hub-namespace; the output then covers only that tenant's LoadBalancers.
` + signs + exitCodes,
		Example: `  fairlead explain address 192.0.2.7
  fairlead explain address fd00::7 --hub-namespace prod-eu`,
		Args: cobra.ExactArgs(1),
		RunE: explains(&o, func(ctx context.Context, hub *cli.Hub, arg string) (cli.Explanation, error) {
			a, err := cli.ParseAddress(arg)
			if err != nil {
				return cli.Explanation{}, err
			}
			read := hub.Everything
			if namespace != "" {
				read = func(ctx context.Context) (*cli.Objects, error) { return hub.Namespace(ctx, namespace) }
			}
			objects, err := read(ctx)
			if err != nil {
				return cli.Explanation{}, err
			}
			return cli.ExplainAddress(objects, a), nil
		}),
	}
	o.add(c, "json", "yaml")
	c.Flags().StringVar(&namespace, "hub-namespace", "", "read LoadBalancers only from this hub namespace; use if you cannot list all namespaces")
	c.ValidArgsFunction = oneName(func(cmd *cobra.Command) []string { return o.candidates(cmd, cli.NamesOfAddresses, "") })
	return asks(c)
}

func newExplainProxyCommand() *cobra.Command {
	o := hubFlags{}
	c := &cobra.Command{
		Use:     "proxy NAME",
		Aliases: []string{"px"},
		Short:   "Show whether a proxy is live and up to date",
		Long: `Show whether a proxy is live and has applied the hub's configuration. The output also lists rejected
ports, unhealthy targets, and address releases that the proxy has not confirmed.
` + signs + exitCodes,
		Example: "  fairlead explain proxy edge-1",
		Args:    cobra.ExactArgs(1),
		RunE: explains(&o, func(ctx context.Context, hub *cli.Hub, name string) (cli.Explanation, error) {
			objects, err := hub.Everything(ctx)
			if err != nil {
				return cli.Explanation{}, err
			}
			if objects.MayNot("proxies", "leases", "proxyreports") {
				return cli.Explanation{}, errors.New("no permission to list Proxies, Leases or ProxyReports; use a hub administrator's kubeconfig")
			}
			return cli.ExplainProxy(objects, name), nil
		}),
	}
	o.add(c, "json", "yaml")
	c.ValidArgsFunction = oneName(func(cmd *cobra.Command) []string { return o.candidates(cmd, cli.NamesOfProxies, "") })
	return asks(c)
}

// runExplain returns a cobra RunE function that explains the named object, prints the result and
// sets the exit code.
func explains(o *hubFlags, ask func(context.Context, *cli.Hub, string) (cli.Explanation, error)) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		hub, err := o.hub()
		if err != nil {
			return ExitError{2, err}
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
		defer cancel()
		e, err := ask(ctx, hub, args[0])
		if err != nil {
			return ExitError{2, err}
		}
		return verdict(e.Served, o.print(cmd, e, e.WriteText))
	}
}
