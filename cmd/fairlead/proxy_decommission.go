package main

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/app"
	"github.com/spf13/cobra"
)

func newDecommissionCommand(log *app.LogOptions) *cobra.Command {
	o := app.DecommissionOptions{}
	c := &cobra.Command{
		Use:   "decommission",
		Short: "Drain the proxy on this host and permanently take it out of service",
		Long: `Permanently take the proxy on this host out of service. Stopping the process is not enough: the hub
expects a stopped proxy to return, and does not reallocate addresses that it may still serve.

The running proxy closes its listeners and drains connections for up to --timeout. It then removes
its rules, addresses and checkpoint from the host, sets its Proxy's phase to Decommissioned, and
exits with code 0. If no proxy is running, this command performs those steps. Interrupting the
command does not cancel them. A proxy that is started again later registers as a new one.

Before you begin, route traffic away from the host, and stop any supervisor that restarts the proxy
after a successful exit, such as a systemd unit with Restart=always.

If the hub is unreachable, the command changes nothing. Use --force to continue anyway, then fence
or delete the Proxy in the hub.`,
		Example: `  fairlead proxy decommission --kubeconfig hub.kubeconfig --name edge-1 --state-dir /var/lib/fairlead
  fairlead proxy decommission --kubeconfig hub.kubeconfig --name edge-1 --state-dir /var/lib/fairlead --dataplane nftables --timeout 30s`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: runWithLogger(log, func(ctx context.Context, logger *slog.Logger) error {
			o.Logger = logger
			return app.DecommissionProxy(ctx, o)
		}),
	}
	host, _ := os.Hostname() // If this fails, the user must set --name.
	f := c.Flags()
	f.StringVar(&o.Kubeconfig, "kubeconfig", "", "path to the hub kubeconfig with this proxy's credentials (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	f.StringVar(&o.Context, "context", "", "name of the kubeconfig context to use")
	f.StringVar(&o.Name, "name", host, "name of the proxy to decommission")
	f.StringVar(&o.StateDir, "state-dir", "", "state directory of the proxy; omit only if the proxy is stopped and the directory does not exist")
	f.StringVar(&o.RuntimeDir, "runtime-dir", app.DefaultRuntimeDir, "runtime directory of the proxy, from which its cached private keys are removed")
	f.StringVar(&o.Dataplane, "dataplane", "", "data plane to clean up if the proxy is not running: "+strings.Join(app.Dataplanes(), ", ")+" (default: from the Proxy's status)")
	f.DurationVar(&o.Timeout, "timeout", 5*time.Minute, "how long to drain open connections before closing them")
	f.BoolVar(&o.Force, "force", false, "continue even if the hub is unreachable")
	if err := c.RegisterFlagCompletionFunc("dataplane", cobra.FixedCompletions(app.Dataplanes(), cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err)
	}
	if err := c.MarkFlagDirname("state-dir"); err != nil {
		panic(err)
	}
	return c
}
