package command

import (
	"context"
	"fmt"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/cli/endpoint"
	"fairlead.dev/fairlead/internal/cli/inspect"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"github.com/spf13/cobra"
)

const endpointExitCodes = `

Exit codes:
  0  success
  1  the hub reports a problem, or the command timed out; you can run it again
  2  usage, connection or permission error`

func newEndpointCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "endpoint",
		Short: "Give the API servers of a cluster one address",
		Long: `Manage the control plane endpoint of a cluster that does not use Cluster API. The cluster need not
exist yet, and need not join the hub. An endpoint is a LoadBalancer and a TargetGroup in the hub's
namespace ` + endpoint.Namespace + `.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.AddCommand(newEndpointCreateCommand(), newAddServerCommand(), newRemoveServerCommand(), newEndpointDeleteCommand())
	return withUsageExitCode(c)
}

type endpointCreateFlags struct {
	hubFlags
	request                  endpoint.Request
	address, additionalPorts string
	dryRun                   bool
}

func newEndpointCreateCommand() *cobra.Command {
	o := endpointCreateFlags{}
	c := &cobra.Command{
		Use:   "create NAME SERVER...",
		Short: "Create an endpoint, and print what to pass to kubeadm",
		Long: `Create an endpoint for the API servers at the given IP addresses, and wait until the proxies serve
its address. The servers need not run yet. Each gets traffic while it passes the check /readyz.

With --virtual-ip, the endpoint takes over a virtual IP as soon as its present holder stops answering.
If no AddressPool has that address, the command creates one for it.` + endpointExitCodes,
		Example: `  # Create an endpoint for three API servers
  fairlead endpoint create prod-us 192.0.2.11 192.0.2.12 192.0.2.13

  # Take over the virtual IP of kube-vip or keepalived
  fairlead endpoint create prod-us 192.0.2.11 192.0.2.12 192.0.2.13 --virtual-ip 192.0.2.10

  # Print the objects for a Git repository
  fairlead endpoint create prod-us 192.0.2.11 --virtual-ip 192.0.2.10 --dry-run -o yaml`,
		Args:              cobra.MinimumNArgs(2),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.parse(cmd, args); err != nil {
				return ExitError{2, err}
			}
			return o.withHub(cmd, func(ctx context.Context, hub *inspect.Hub) error { return o.create(ctx, cmd, hub) })
		},
	}
	o.add(c, "json", "yaml")

	f := c.Flags()
	f.StringVar(&o.address, "virtual-ip", "", "IP address of the endpoint (default: a free address of the class's pools)")
	f.StringVar(&o.request.Class, "class", "", "name of the LoadBalancerClass (default: the hub's default class)")
	f.Uint16Var(&o.request.Port, "port", rules.DefaultPort, "port that clients connect to")
	f.Uint16Var(&o.request.ServerPort, "server-port", rules.DefaultPort, "port on which the API servers listen")
	f.StringVar(&o.additionalPorts, "additional-ports", "", "comma-separated TCP ports to forward as well, such as 9345 for RKE2")
	f.StringSliceVar(&o.request.SourceRanges, "source-ranges", nil, "CIDRs of the clients that can connect, including all nodes (default: all clients)")
	f.BoolVar(&o.dryRun, "dry-run", false, "print the objects instead of creating them; use with -o yaml")
	return withUsageExitCode(c)
}

// parse completes o.request.
func (o *endpointCreateFlags) parse(cmd *cobra.Command, args []string) (err error) {
	// An unset shell variable must not open the endpoint to all clients, or give it a new address.
	for _, name := range []string{"virtual-ip", "class", "source-ranges"} {
		if flag := cmd.Flags().Lookup(name); flag.Changed && strings.Trim(flag.Value.String(), "[]") == "" {
			return fmt.Errorf("--%s is empty; give it a value, or omit it", name)
		}
	}

	o.request.Name = args[0]
	o.request.Servers, err = endpoint.ParseServers(args[1:])
	if err != nil {
		return err
	}
	o.request.AdditionalPorts, err = rules.ParsePorts(o.additionalPorts)
	if err != nil {
		return fmt.Errorf("--additional-ports: %w", err)
	}
	if o.address == "" {
		return nil
	}

	o.request.Address, err = endpoint.ParseAddress(o.address)
	if err != nil {
		return fmt.Errorf("--virtual-ip: %w", err)
	}
	return nil
}

func (o *endpointCreateFlags) create(ctx context.Context, cmd *cobra.Command, hub *inspect.Hub) error {
	objects, notes, err := endpoint.Prepare(ctx, hub, o.request)
	if err != nil {
		return ExitError{2, err}
	}
	if o.dryRun {
		for _, note := range notes {
			progressTo(cmd.ErrOrStderr())("! " + note)
		}
		return exitStatus(true, o.print(cmd, objects.Manifest(), objects.WriteText))
	}

	result, err := endpoint.Create(ctx, hub, objects, waitingMessages(cmd))
	result.Notes = notes
	return o.printEndpoint(cmd, result, err)
}

func newAddServerCommand() *cobra.Command {
	o := hubFlags{}
	c := &cobra.Command{
		Use:   "add-server NAME SERVER...",
		Short: "Add API servers to an endpoint",
		Long: `Add the API servers at the given IP addresses. Each gets traffic once it is ready, so you can add
it before it joins its cluster. The command also cancels an unfinished removal.` + endpointExitCodes,
		Example: `  fairlead endpoint add-server prod-us 192.0.2.14`,
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			servers, err := endpoint.ParseServers(args[1:])
			if err != nil {
				return ExitError{2, err}
			}
			return o.withHub(cmd, func(ctx context.Context, hub *inspect.Hub) error {
				result, err := endpoint.AddServers(ctx, hub, args[0], servers)
				return o.printEndpoint(cmd, result, err)
			})
		},
	}
	o.addForEndpoint(c)
	return withUsageExitCode(c)
}

func newRemoveServerCommand() *cobra.Command {
	o := hubFlags{}
	how := endpoint.Removal{}
	c := &cobra.Command{
		Use:   "remove-server NAME SERVER",
		Short: "Drain an API server, and remove it from an endpoint",
		Long: `Stop new connections to an API server, wait until its open ones have closed, and remove it. Kubelets
keep their connections, so that usually takes the whole drain timeout, by default 70 seconds.
Afterward, you can shut the server down.` + endpointExitCodes,
		Example: `  fairlead endpoint remove-server prod-us 192.0.2.11`,
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			server, err := endpoint.ParseAddress(args[1])
			if err != nil {
				return ExitError{2, err}
			}
			how.Progress = waitingMessages(cmd)
			return o.withHub(cmd, func(ctx context.Context, hub *inspect.Hub) error {
				result, err := endpoint.RemoveServer(ctx, hub, args[0], server, how)
				return o.printEndpoint(cmd, result, err)
			})
		},
	}
	o.addForEndpoint(c)
	o.setDefaultTimeout(c, 10*time.Minute)
	c.Flags().BoolVar(&how.Force, "force", false, "remove the server even if no healthy one would remain")
	c.Flags().BoolVar(&how.Wait, "wait", true, "wait until no proxy has open connections to the server")
	return withUsageExitCode(c)
}

func newEndpointDeleteCommand() *cobra.Command {
	o := hubFlags{}
	force := false
	c := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete an endpoint",
		Long: `Delete an endpoint and release its address. If it has healthy API servers, the command refuses
until another host, such as kube-vip, answers for the address.` + endpointExitCodes,
		Example: `  fairlead endpoint delete prod-us`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.withHub(cmd, func(ctx context.Context, hub *inspect.Hub) error {
				result, err := endpoint.Delete(ctx, hub, args[0], force, waitingMessages(cmd))
				return o.printEndpoint(cmd, result, err)
			})
		},
	}
	o.addForEndpoint(c)
	c.Flags().BoolVar(&force, "force", false, "delete the endpoint even if that makes a running cluster unreachable")
	return withUsageExitCode(c)
}

// addForEndpoint adds the flags of a command whose first argument names an existing endpoint.
func (h *hubFlags) addForEndpoint(c *cobra.Command) {
	h.add(c, "json", "yaml")
	c.ValidArgsFunction = completeFirstArg(func(cmd *cobra.Command) []string {
		return h.candidates(cmd, inspect.NamesOfEndpoints, endpoint.Namespace)
	})
}

// withHub calls run with a client for the hub, and a context that ends with --timeout.
func (h *hubFlags) withHub(cmd *cobra.Command, run func(context.Context, *inspect.Hub) error) error {
	hub, err := h.hub()
	if err != nil {
		return ExitError{2, err}
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), h.timeout)
	defer cancel()
	return run(ctx, hub)
}

// printEndpoint prints the result of an endpoint command unless err is set, and returns the command's error.
func (h *hubFlags) printEndpoint(cmd *cobra.Command, result endpoint.Result, err error) error {
	if err != nil {
		return ExitError{2, err}
	}

	if h.kubeconfig != "" {
		result.HubFlags += " --kubeconfig " + h.kubeconfig
	}
	if h.context != "" {
		result.HubFlags += " --context " + h.context
	}
	return exitStatus(result.Succeeded(), h.print(cmd, result, result.WriteText))
}

// waitingMessages returns a function that says on standard error what a command is waiting for.
func waitingMessages(cmd *cobra.Command) func(string) {
	return func(message string) { progressTo(cmd.ErrOrStderr())("… " + message) }
}
