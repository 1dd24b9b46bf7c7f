package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/cli/status"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"github.com/spf13/cobra"
)

// watchInterval is the time between the refreshes of status --watch.
const watchInterval = 2 * time.Second

// hubFlags holds the hub connection and output flags.
type hubFlags struct {
	clusterFlags
	output string
	// outputs lists the valid values of --output.
	outputs []string
}

func (h *hubFlags) add(c *cobra.Command, outputs ...string) {
	h.addConnection(c)
	h.addOutput(c, outputs...)
}

func (h *hubFlags) addOutput(c *cobra.Command, outputs ...string) {
	h.outputs = outputs
	c.Flags().StringVarP(&h.output, "output", "o", "", "output format: "+strings.Join(outputs, " or ")+" (default: text)")
	if err := c.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(outputs, cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err)
	}
}

func (h *hubFlags) checkOutput() error {
	if h.output != "" && !slices.Contains(h.outputs, h.output) {
		return fmt.Errorf("--output %q: must be one of %s", h.output, strings.Join(h.outputs, ", "))
	}
	return nil
}

// hub returns a client for the cluster that --kubeconfig and --context select. It validates --output first, so that a
// typo fails the command before any request.
func (h *hubFlags) hub() (*inspect.Hub, error) {
	if err := h.checkOutput(); err != nil {
		return nil, err
	}
	cfg, _, err := h.load(h.kubeconfig, h.context)
	if err != nil {
		return nil, err
	}
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return nil, err
	}
	return inspect.NewHub(cfg, scheme)
}

// exitStatus maps an error to exit code 2 and an unhealthy result to exit code 1.
func exitStatus(served bool, err error) error {
	switch {
	case err != nil:
		return ExitError{2, err}
	case !served:
		return ExitError{Code: 1}
	}
	return nil
}

func newStatusCommand() *cobra.Command {
	o := hubFlags{}
	var watch bool
	c := &cobra.Command{
		Use:   "status",
		Short: "Show problems and a summary of the hub",
		Long: `List the problems in the hub, then summarize its LoadBalancers, Routes, Tenants, AddressPools and
proxies.

A proxy is live if it renewed its Lease in the last 30 seconds. This assumes that the clocks of the
proxy and the hub are synchronized.
` + exitCodes,
		Example: `  # Show the status of the hub
  fairlead status --context hub

  # List the broken objects
  fairlead status -o json | jq '.problems[] | select(.state == "broken")'

  # Refresh every two seconds
  fairlead status --watch`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			hub, err := o.hub()
			if err != nil {
				return ExitError{2, err}
			}
			if !watch {
				return exitStatus(o.status(cmd.Context(), hub, cmd.OutOrStdout()))
			}
			o.continuous = true
			return o.watchStatus(cmd.Context(), hub, cmd.OutOrStdout())
		},
	}
	o.add(c, "json", "yaml", "wide")
	c.Flags().BoolVarP(&watch, "watch", "w", false, "refresh until interrupted")
	return withUsageExitCode(c)
}

// status reads the hub and prints one overview for "fairlead status". If only some reads fail, it prints what it has
// and then returns an error.
func (h *hubFlags) status(ctx context.Context, hub *inspect.Hub, out io.Writer) (healthy bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()
	hub.Partial, hub.Failures = true, nil
	objects, err := hub.ReadAll(ctx)
	if err != nil {
		return false, err
	}
	v := status.Summarize(objects)
	v.Healthy = v.Healthy && len(hub.Failures) == 0
	switch h.output {
	case "":
		err = v.WriteText(out, objects.Now, status.Narrow)
	case "wide":
		err = v.WriteText(out, objects.Now, status.Wide)
	default:
		err = output.WriteAs(out, h.output, v)
	}
	if err == nil && len(hub.Failures) > 0 {
		err = fmt.Errorf("the result is incomplete: %w", hub.Failures[0])
	}
	return v.Healthy, err
}

// watchStatus implements "fairlead status --watch". It prints an overview every watchInterval until ctx is done, even
// after errors.
func (h *hubFlags) watchStatus(ctx context.Context, hub *inspect.Hub, out io.Writer) error {
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	for {
		healthy, err := h.status(ctx, hub, out)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			// Keep watching, because the error may be temporary.
			output.NewPrinter(out).Lines("failed to query the hub: " + err.Error())
		}
		select {
		case <-ctx.Done():
			return exitStatus(healthy, err)
		case <-tick.C:
			fmt.Fprintln(out, "\n---")
		}
	}
}
