package command

import (
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/cli/dashboard"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"github.com/spf13/cobra"
)

// NewDashboardCommand returns a command that only the kubectl plugin includes. Its templates keep the
// linker from removing unused methods, which would add to the memory of every proxy, agent and manager.
func NewDashboardCommand() *cobra.Command {
	o, address := hubFlags{}, ""
	c := &cobra.Command{
		Use:   "dashboard",
		Short: "Serve a read-only web page that shows the hub",
		Long: `Serve a web page with the hub's problems, Tenants, AddressPools and proxies, and the path of each
load balancer from its address to its targets. The page refreshes itself, and charts live traffic.

The dashboard reads the hub with your kubeconfig, and only while a browser tab shows it. It has no
login, so it listens only on a loopback address. Other users of this machine can open it.`,
		Example: `  # Serve the dashboard at http://127.0.0.1:8780/
  kubectl fairlead dashboard --context hub

  # Use any free port
  kubectl fairlead dashboard --listen-address 127.0.0.1:0`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, err := dashboard.Listen(address)
			if err != nil {
				return fmt.Errorf("--listen-address %s: %w", address, err)
			}
			defer l.Close()
			hub, err := o.hub()
			if err != nil {
				return err
			}
			manager, err := stream.NewClient(hub.Config, stream.Manager)
			if err != nil {
				return err
			}

			fmt.Fprintf(cmd.OutOrStdout(), "Serving the dashboard at http://%s/\nPress Ctrl-C to stop.\n", l.Addr())
			return dashboard.Serve(cmd.Context(), l, hub, manager.Rates, o.timeout)
		},
	}
	o.addConnection(c)
	o.continuous = true
	o.setDefaultTimeout(c, 30*time.Second) // The page shows the error, and tries again.
	c.Flags().StringVar(&address, "listen-address", "127.0.0.1:8780", "listen address for the browser, which must be a loopback address")
	return c
}
