package command

import (
	"context"
	"errors"
	"time"

	"fairlead.dev/fairlead/internal/cli/drain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/util/backoff"
	"github.com/spf13/cobra"
)

func newDrainProxyCommand() *cobra.Command {
	o := drainFlags{}
	c := &cobra.Command{
		Use:   "proxy NAME",
		Short: "Move a proxy's addresses to other proxies, for host maintenance",
		Long: `Move the addresses that a proxy announces to the other proxies of its pool, by setting
spec.draining. Open TCP connections continue through this host. The command waits until they have
closed. If it is interrupted or times out, the drain continues.

If no other proxy is ready to take over, the command waits about 15 seconds for one, and then
rejects the drain. It also rejects a drain that would reset connections because a proxy's kernel
cannot relay them.

The exit code is 0 on success, 1 if the drain was rejected or timed out, and 2 for other errors.`,
		Example: `  # Drain edge-1, and return it to service after the maintenance
  fairlead drain proxy edge-1
  fairlead drain proxy edge-1 --undo`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := o.drainProxy(cmd, args[0])
			if err != nil {
				return ExitError{2, err}
			}
			return exitStatus(d.State != drain.Rejected && (d.State != drain.Draining || !o.wait), o.print(cmd, d, d.WriteText))
		},
	}
	o.hubFlags.add(c, "json", "yaml")
	o.addDrain(c)
	c.Flags().Lookup("force").Usage = "drain even if no other proxy can take over or relay the open connections"
	c.Flags().Lookup("wait").Usage = "wait until the proxy has no open connections"
	c.ValidArgsFunction = completeFirstArg(func(cmd *cobra.Command) []string { return o.names(cmd, inspect.NamesOfProxies) })
	return withUsageExitCode(c)
}

// drainProxy runs "fairlead drain proxy". Unless forced, it first checks that a peer can take over. It then sets
// spec.draining and, with --wait, polls until the proxy has no connections. After a timeout, the result is still
// Draining and the drain continues.
func (o *drainFlags) drainProxy(cmd *cobra.Command, name string) (*drain.ProxyResult, error) {
	if o.undo && (o.dryRun || o.force) {
		return nil, errors.New("--undo cannot be used with --dry-run or --force")
	}
	hub, err := o.hub()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()
	if o.undo {
		return &drain.ProxyResult{Proxy: name, State: drain.Undone}, drain.SetProxyDraining(ctx, hub, name, false)
	}

	start, shown := time.Now(), ""
	showProgress := func(message string) {
		if o.output == "" && message != shown {
			shown = message
			output.NewPrinter(cmd.OutOrStdout()).Line("%5s  … %s", time.Since(start).Round(time.Second), message)
		}
	}
	readProgress := func() (*drain.ProxyResult, error) {
		objects, err := hub.ReadProxies(ctx)
		if err != nil {
			return nil, err
		}
		return drain.PlanProxy(objects, name, true)
	}

	var d *drain.ProxyResult
	if o.force {
		d, err = readProgress()
	} else {
		d, err = drain.WaitForTakeover(ctx, hub.ReadProxies, name, func() { showProgress("waiting for another proxy to become ready") })
	}
	switch {
	case err != nil || d.State == drain.Rejected:
		return d, err
	case o.dryRun:
		d.State, d.Message = drain.Planned, ""
		return d, nil
	}
	if err := drain.SetProxyDraining(ctx, hub, name, true); err != nil {
		return nil, err
	}

	for o.wait && d.State == drain.Draining && ctx.Err() == nil {
		showProgress(d.Message)
		backoff.Sleep(ctx, drainPollInterval)
		if next, err := readProgress(); err == nil {
			d = next
		} else if ctx.Err() == nil {
			d.Message = err.Error()
		}
	}
	return d, nil
}
