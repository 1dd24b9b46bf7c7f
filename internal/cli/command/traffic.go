package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"fairlead.dev/fairlead/internal/cli/traffic"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/internal/util/backoff"
	"github.com/spf13/cobra"
	"golang.org/x/term"
	"k8s.io/client-go/rest"
)

// trafficFlags holds the flags with which top and logs select a cluster and objects.
type trafficFlags struct {
	connection           tenantFlags
	namespace            string
	allNamespaces, fleet bool
}

func (o *trafficFlags) add(c *cobra.Command) {
	o.connection.addConnection(c)
	f := c.Flags()
	f.StringVarP(&o.namespace, "namespace", "n", "", "namespace in the tenant cluster (default: that of the context)")
	f.StringVar(&o.connection.tenant, "tenant", "", "name of a Tenant; the context must be the hub's")
	f.StringVar(&o.connection.hubNamespace, "hub-namespace", "", "a namespace in the hub; use instead of --tenant if you cannot read Tenants")
	o.connection.addOutput(c, "json")
	c.MarkFlagsMutuallyExclusive("tenant", "hub-namespace")
}

func (o *trafficFlags) namesTenant() bool {
	return o.connection.tenant != "" || o.connection.hubNamespace != ""
}

func (o *trafficFlags) usesHub() bool { return o.fleet || o.namesTenant() }

// connect returns a client for the traffic stream of top and logs, and a selector for the requested objects. The
// stream comes from the manager with --fleet, --tenant or --hub-namespace, and otherwise from the tenant's agent.
func (o *trafficFlags) connect(ctx context.Context, args []string) (*stream.Client, telemetry.Selector, error) {
	if err := o.connection.checkOutput(); err != nil {
		return nil, telemetry.Selector{}, err
	}
	cfg, contextNamespace, err := o.loadConfig()
	if err != nil {
		return nil, telemetry.Selector{}, err
	}
	selector, err := o.selector(ctx, args, contextNamespace)
	if err != nil {
		return nil, telemetry.Selector{}, err
	}

	endpoint := stream.Agent
	if o.usesHub() {
		endpoint = stream.Manager
	}
	client, err := stream.NewClient(cfg, endpoint)
	return client, selector, err
}

func (o *trafficFlags) loadConfig() (*rest.Config, string, error) {
	if o.usesHub() {
		return o.connection.load(o.connection.kubeconfig, o.connection.context)
	}
	return o.connection.loadWorkloadCluster()
}

// show runs top or logs. While the agent or manager is unavailable, it retries until --timeout ends. Once a stream is
// open, run reconnects by itself and the timeout no longer applies.
func (o *trafficFlags) show(ctx context.Context, client *stream.Client, run func(context.Context, traffic.Source) error) error {
	for {
		err := run(ctx, client)
		if !stream.IsUnavailable(err) {
			o.connection.continuous = true // The timeout did not end the command.
			return o.withAdvice(err)
		}
		if o.connection.running.timedOut() || !backoff.Sleep(ctx, time.Second) {
			return err
		}
		o.connection.running.reportRetry("traffic data", err)
	}
}

// selector converts the KIND/NAME arguments and the namespace and tenant flags of top and logs into a selector.
// contextNamespace is the kubeconfig's namespace, which is the default only in a tenant cluster.
func (o *trafficFlags) selector(ctx context.Context, args []string, contextNamespace string) (telemetry.Selector, error) {
	kind, name, err := traffic.ParseObject(args)
	if err != nil {
		return telemetry.Selector{}, err
	}

	selector := telemetry.Selector{Kind: kind.Name, Namespace: o.namespace, Name: name}
	switch {
	case o.allNamespaces:
		selector.Namespace = ""
	case !o.usesHub():
		selector.Namespace = cmp.Or(o.namespace, contextNamespace)
	case o.namesTenant() && name != "" && !kind.Hub:
		selector.Namespace = cmp.Or(o.namespace, "default")
	}
	if !o.namesTenant() {
		return selector, nil
	}

	hub, err := o.connection.hub()
	if err != nil {
		return telemetry.Selector{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, o.connection.timeout)
	defer cancel()
	selector.Tenant, err = o.connection.namespace(ctx, hub)
	return selector, err
}

// withAdvice explains the usual cause of stream.ErrNotInstalled.
func (o *trafficFlags) withAdvice(err error) error {
	switch {
	case !errors.Is(err, stream.ErrNotInstalled):
		return err
	case o.usesHub():
		return fmt.Errorf("%w; select the hub with --context", err)
	default:
		return fmt.Errorf("%w; select a cluster with an agent with --context, or use --tenant in the hub", err)
	}
}

// terminalHeight returns the number of lines of out, or 0 if it is not a terminal.
func terminalHeight(out io.Writer) int {
	file, ok := out.(*os.File)
	if !ok {
		return 0
	}
	_, height, err := term.GetSize(int(file.Fd()))
	if err != nil {
		return 0
	}
	return height
}

func newTopCommand() *cobra.Command {
	o := trafficFlags{}
	top := traffic.Top{}
	c := &cobra.Command{
		Use:   "top [KIND[/NAME]]",
		Short: "Show the live traffic of Services, Ingresses and routes",
		Long: `Show the rate, errors, latency and bandwidth of the last few seconds, summed over all proxies.
Failing objects come first, and then the busiest. RATE counts HTTP requests, or new connections at
layer 4. ERRORS is the share that got status 5xx or was rejected.

On a terminal, the table refreshes every second. Otherwise, it is printed once.

In a tenant cluster, you need permission to list Services in the namespace, or to read the objects
that you name. You need no access to the hub.`,
		Example: `  # Show the traffic of a namespace
  fairlead top -n shop

  # Print the rates of one Ingress
  fairlead top ingress/shop -o json

  # Show all tenants
  fairlead top --fleet --context hub`,
		Args:              cobra.MaximumNArgs(2),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			if top.Limit < 0 {
				return fmt.Errorf("--limit %d: must not be negative", top.Limit)
			}
			client, selector, err := o.connect(cmd.Context(), args)
			if err != nil {
				return err
			}
			top.Selector = selector
			top.JSON = o.connection.output == "json"
			top.ShowTenants = o.fleet
			top.Out = cmd.OutOrStdout()
			top.ErrOut = cmd.ErrOrStderr()

			height := terminalHeight(top.Out)
			interactive := height > 0 && !top.JSON
			if !cmd.Flags().Changed("watch") {
				top.Watch = interactive
			}
			top.Redraw = interactive && top.Watch
			if top.Redraw && !cmd.Flags().Changed("limit") {
				top.Limit = max(1, height-traffic.TopOverhead)
			}
			return o.show(cmd.Context(), client, top.Run)
		},
	}
	o.add(c)
	f := c.Flags()
	f.BoolVarP(&o.allNamespaces, "all-namespaces", "A", false, "show all namespaces of the tenant cluster")
	f.BoolVar(&o.fleet, "fleet", false, "show all tenants; the context must be the hub's")
	f.BoolVarP(&top.Watch, "watch", "w", false, "refresh every second until interrupted (default: true for a table on a terminal)")
	f.IntVar(&top.Limit, "limit", 0, "largest number of objects to show, or 0 for all (default: what fits the terminal)")
	return c
}

func newLogsCommand() *cobra.Command {
	o := trafficFlags{}
	logs := traffic.Logs{}
	follow := false
	c := &cobra.Command{
		Use:   "logs KIND/NAME",
		Short: "Print the live access logs of an Ingress, HTTPRoute or GRPCRoute",
		Long: `Print an object's requests on all proxies as they finish. If Fairlead answered a request itself,
the line ends with the reason. Earlier requests are not stored. Queries and credentials are omitted.

In a tenant cluster, you need permission to get the object. You need no access to the hub.`,
		Example: `  # Follow the requests of an Ingress
  fairlead logs ingress/shop -f

  # Collect the failed API requests of one minute
  fairlead logs httproute/shop --status 5xx,429 --path /api --duration 1m -o json

  # Follow a tenant's Ingress from the hub
  fairlead logs ingress/shop -n shop --tenant prod-eu --context hub -f`,
		Args:              cobra.RangeArgs(1, 2),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			if logs.Duration <= 0 {
				return fmt.Errorf("--duration %s: must be greater than 0", logs.Duration)
			}
			if follow {
				logs.Duration = 0
			}
			client, selector, err := o.connect(cmd.Context(), args)
			if err != nil {
				return err
			}
			logs.Object = selector
			logs.JSON = o.connection.output == "json"
			logs.Out = cmd.OutOrStdout()
			logs.ErrOut = cmd.ErrOrStderr()
			return o.show(cmd.Context(), client, logs.Run)
		},
	}
	o.add(c)
	f := c.Flags()
	f.BoolVarP(&follow, "follow", "f", false, "print requests until interrupted")
	f.DurationVar(&logs.Duration, "duration", 10*time.Second, "how long to print requests")
	f.StringSliceVar(&logs.Filter.Statuses, "status", nil, "print only these status codes or classes, such as 404 or 5xx")
	f.StringVar(&logs.Filter.PathPrefix, "path", "", "print only the requests whose path starts with this")
	c.MarkFlagsMutuallyExclusive("follow", "duration")
	return c
}
