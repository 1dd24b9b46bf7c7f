package command

import (
	"context"
	"errors"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/drain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"github.com/spf13/cobra"
)

type fenceFlags struct {
	hubFlags
	reason      string
	force, undo bool
}

func newFenceCommand() *cobra.Command {
	o := &fenceFlags{}
	c := &cobra.Command{
		Use:   "fence PROXY...",
		Short: "Stop waiting for proxies whose hosts are off",
		Long: `Declare that proxies serve no traffic, by setting spec.fenced. Drains and address releases then
stop waiting for them. A fenced proxy that returns serves nothing until you run this command with --undo.

First make sure that each host is off or disconnected. A proxy that has only lost the hub keeps
forwarding, and would send the traffic of a reused address to its previous tenant.

The command changes nothing if one of the proxies is connected to the hub.`,
		Example: `  # Fence edge-2, and return it to service after the repair
  fairlead fence edge-2
  fairlead fence edge-2 --undo`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return exitStatus(true, o.run(cmd, args)) },
	}
	o.addConnection(c)
	c.Flags().StringVar(&o.reason, "reason", "the host is off", "explanation to record in the Proxy")
	c.Flags().BoolVar(&o.force, "force", false, "fence a proxy even if it is connected to the hub, which stops its traffic")
	c.Flags().BoolVar(&o.undo, "undo", false, "return the proxies to service")
	c.ValidArgsFunction = completeFirstArg(func(cmd *cobra.Command) []string { return o.candidates(cmd, inspect.NamesOfProxies, "") })
	return withUsageExitCode(c)
}

// run fences the named proxies, or returns them to service with --undo. Without --force, it fences none of them if
// one is still connected to the hub and in service.
func (o *fenceFlags) run(cmd *cobra.Command, names []string) error {
	if o.undo && o.force {
		return errors.New("--undo cannot be used with --force")
	}
	hub, err := o.hub()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()

	if !o.undo && !o.force {
		if err := drain.CheckUnreachable(ctx, hub.ReadProxies, names); err != nil {
			return err
		}
	}

	fence := &v1alpha1.Fence{By: "fairlead fence", Reason: o.reason}
	result := "is fenced. If its host returns, run this command with --undo."
	if o.undo {
		fence, result = nil, "is no longer fenced."
	}
	for _, name := range names {
		if err := drain.SetFence(ctx, hub, name, fence); err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "✓ Proxy %s %s\n", name, result)
	}
	return nil
}
