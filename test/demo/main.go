// Command fairlead-demo runs a hub, two tenant clusters and two proxies on this machine. It starts
// the fairlead and kube binaries as child processes.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := newCommand().ExecuteContext(ctx)
	stop()
	if err != nil {
		os.Exit(1)
	}
}

func newCommand() *cobra.Command {
	o := Options{}
	check := false
	c := &cobra.Command{
		Use:   "fairlead-demo",
		Short: "Run a hub, two tenant clusters and two proxies on this machine",
		Long: `Start a hub and two tenant clusters of three nodes each, the manager, two agents and two proxies.
Then apply the example Services and show live traffic until Ctrl-C. On a terminal, press the listed
keys to inject faults. The demo needs neither containers nor root.

With --check, run a one-minute tour of the main features and exit.

With --dataplane nftables, the kernel forwards the traffic. This needs root. The proxies, clients
and nodes run in temporary network namespaces, so the host's network does not change.`,
		Args:         cobra.NoArgs,
		SilenceUsage: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			self, err := os.Executable()
			if err != nil {
				return fmt.Errorf("locating the fairlead binary: %w", err)
			}
			o.Binary = filepath.Join(filepath.Dir(self), "fairlead")
			o.Out, o.Terminal = cmd.OutOrStdout(), term.IsTerminal(int(os.Stdout.Fd()))
			if check {
				return Tour(cmd.Context(), o)
			}
			if term.IsTerminal(int(os.Stdin.Fd())) {
				restore, err := unbufferInput(os.Stdin)
				if err != nil {
					return err
				}
				defer restore()
				o.Keys = os.Stdin
			}
			return Run(cmd.Context(), o)
		},
	}
	f := c.Flags()
	f.BoolVar(&check, "check", false, "run a scripted tour of the features, verify each step and exit")
	f.StringVar(&o.Dataplane, "dataplane", "builtin", "data plane of the proxies: builtin or nftables")
	f.StringVar(&o.Dir, "dir", "", "directory in which to keep data, logs and kubeconfigs (default: a temporary directory)")
	return c
}
