package command

import (
	"context"
	"errors"
	"time"

	"fairlead.dev/fairlead/internal/cli/drain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"github.com/spf13/cobra"
)

const drainPollInterval = time.Second

const drainLong = `
Use --dry-run to preview the effect on each LoadBalancer. A drain that would leave a LoadBalancer
without healthy targets is rejected unless you use --force.

The command waits until no proxy has open connections to the targets. If it is interrupted or times
out, the drain continues. Use --undo to send connections to the targets again.

Exit codes:
  0  the drain, undo or dry run succeeded, or the drain started with --wait=false
  1  the drain was rejected or timed out, or a target was deleted before it finished
  2  usage, connection or permission error`

func newDrainCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "drain",
		Short: "Drain connections from a Node, target or proxy",
		Long:  "Stop sending new connections to a Node or target, and wait for open connections to close.\n" + drainLong,
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.AddCommand(newDrainNodeCommand(), newDrainProxyCommand(), newDrainTargetCommand())
	return withUsageExitCode(c)
}

// drainFlags holds the flags shared by drain node and drain target.
type drainFlags struct {
	tenantFlags
	dryRun, force, undo, wait bool
}

func (o *drainFlags) addDrain(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&o.dryRun, "dry-run", false, "print the effect of the drain without changing anything")
	f.BoolVar(&o.force, "force", false, "drain even if a LoadBalancer would have no healthy targets")
	f.BoolVar(&o.undo, "undo", false, "cancel the drain and resume sending connections")
	f.BoolVar(&o.wait, "wait", true, "wait until no proxy has open connections to the targets")
	o.setDefaultTimeout(c, 10*time.Minute)
}

func newDrainNodeCommand() *cobra.Command {
	o := drainFlags{}
	c := &cobra.Command{
		Use:   "node NAME",
		Short: "Drain a tenant cluster's Node",
		Long: `Stop sending new connections to a Node in a tenant cluster by setting the annotation
loadbalancer.cluster.x-k8s.io/disabled. This does not evict Pods; use "kubectl drain" for that.
` + drainLong,
		Example: `  # Preview the effect of draining node-2
  fairlead drain node node-2 --tenant prod-eu --dry-run

  # Drain node-2 and wait for its connections to close
  fairlead drain node node-2 --tenant prod-eu --tenant-kubeconfig prod-eu.kubeconfig`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.run(cmd, func(ctx context.Context, hub *inspect.Hub) (drain.Targets, func(context.Context) (string, error), error) {
				if !o.hasTenantCluster() && !o.dryRun {
					return drain.Targets{}, nil, errors.New("--tenant-context or --tenant-kubeconfig is required, except with --dry-run")
				}
				namespace, cluster, err := o.locate(ctx, hub)
				if err != nil {
					return drain.Targets{}, nil, err
				}
				t := drain.Targets{Namespace: namespace, Node: args[0]}
				return t, func(ctx context.Context) (string, error) { return drain.ApplyToNode(ctx, cluster, args[0], o.undo) }, nil
			})
		},
	}
	o.add(c, "name of the Tenant that owns the Node"+tenantDefault)
	o.addDrain(c)
	c.ValidArgsFunction = completeFirstArg(func(cmd *cobra.Command) []string { return o.names(cmd, inspect.NamesOfNodes) })
	return withUsageExitCode(c)
}

func newDrainTargetCommand() *cobra.Command {
	o := drainFlags{}
	c := &cobra.Command{
		Use:   "target TARGETGROUP [TARGET]",
		Short: "Drain one or all targets of a TargetGroup",
		Long: `Drain a target of a TargetGroup in the hub, or all of its targets if TARGET is omitted.

The change depends on who manages the TargetGroup:
  - A user: the command sets the target's state to Draining in spec.targets.
  - An agent: the command sets the annotation loadbalancer.cluster.x-k8s.io/disabled on the whole
    group. To drain a single Node, use "fairlead drain node".
  - The manager: the command sets that annotation on the target's Machine or hub Node, which drains
    it from all LoadBalancers.
` + drainLong,
		Example: `  # Preview the effect of draining the target db-2
  fairlead drain target databases db-2 -n prod-eu --dry-run

  # Drain all targets, even if new connections will fail
  fairlead drain target databases -n prod-eu --force`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.run(cmd, func(_ context.Context, hub *inspect.Hub) (drain.Targets, func(context.Context) (string, error), error) {
				t := drain.Targets{Namespace: o.hubNamespace, Group: args[0]}
				if len(args) > 1 {
					t.Target = args[1]
				}
				return t, func(ctx context.Context) (string, error) { return drain.Apply(ctx, hub, t, o.undo) }, nil
			})
		},
	}
	o.hubFlags.add(c, "json", "yaml")
	c.Flags().StringVarP(&o.hubNamespace, "namespace", "n", "default", "namespace of the TargetGroup in the hub")
	o.addDrain(c)
	c.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		switch len(args) {
		case 0:
			return o.names(cmd, inspect.NamesOfTargetGroups), cobra.ShellCompDirectiveNoFileComp
		case 1:
			return o.names(cmd, inspect.NamesOfTargets+args[0]), cobra.ShellCompDirectiveNoFileComp
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return withUsageExitCode(c)
}

// run plans a drain, starts it and waits for it. prepare returns the targets and a function that
// starts or undoes the drain. After an undo, that function returns the reason why a target stays
// drained, if any.
func (o *drainFlags) run(cmd *cobra.Command, prepare func(context.Context, *inspect.Hub) (drain.Targets, func(context.Context) (string, error), error)) error {
	if o.undo && (o.dryRun || o.force) {
		return ExitError{2, errors.New("--undo cannot be used with --dry-run or --force")}
	}
	hub, err := o.hub()
	if err != nil {
		return ExitError{2, err}
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()
	targets, apply, err := prepare(ctx, hub)
	if err != nil {
		return ExitError{2, err}
	}
	objects, err := hub.ReadNamespace(ctx, targets.Namespace)
	if err != nil {
		return ExitError{2, err}
	}
	if err := drain.ReadMachines(ctx, hub, objects, targets); err != nil {
		return ExitError{2, err}
	}
	d, err := drain.Plan(objects, targets)
	if err != nil {
		return ExitError{2, err}
	}
	switch {
	case o.undo:
		blocker, err := apply(ctx)
		if err != nil {
			return ExitError{2, err}
		}
		d.State, d.Message = drain.Undone, "Drain canceled"
		d.Targets, d.LoadBalancers = []drain.TargetLine{}, []drain.LoadBalancerLine{} // The plan describes the state before the undo.
		if blocker != "" {
			d.Message += ", but " + blocker
		}
	case d.RejectIfUnsafe() && !o.force:
		return exitStatus(false, o.print(cmd, d, d.WriteText))
	case o.dryRun:
		d.State, d.Message, d.Fix = drain.Planned, "", ""
	default:
		if _, err := apply(ctx); err != nil {
			return ExitError{2, err}
		}
		d.State, d.Message, d.Fix = drain.Draining, "the drain was requested", ""
		if o.wait {
			if err := o.waitForDrain(ctx, cmd, hub, targets, &d); err != nil {
				return ExitError{2, err}
			}
		}
	}
	done := !o.wait || d.State != drain.Draining && d.State != drain.Unknown
	return exitStatus(done, o.print(cmd, d, d.WriteText))
}

// waitForDrain waits for the drain to finish. With text output, it prints a line whenever the
// drain's progress changes.
func (o *drainFlags) waitForDrain(ctx context.Context, cmd *cobra.Command, hub *inspect.Hub, t drain.Targets, d *drain.Result) error {
	start := time.Now()
	return d.Wait(ctx, hub, t, drainPollInterval, func(d *drain.Result) {
		if o.output == "" {
			output.NewPrinter(cmd.OutOrStdout()).Line("%5s  … %s", time.Since(start).Round(time.Second), d.Message)
		}
	})
}
