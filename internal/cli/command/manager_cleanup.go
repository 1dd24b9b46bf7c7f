package command

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/cli/cleanup"
	"github.com/spf13/cobra"
)

// NewManagerCleanup returns the command that removes the manager's hooks from Machines and Nodes.
func NewManagerCleanup() *cobra.Command {
	o, options := hubFlags{}, cleanup.Options{}
	c := &cobra.Command{
		Use:   "cleanup",
		Short: "Remove the manager's hooks and annotations from Machines and Nodes",
		Long: `Remove the manager's deletion hooks, status annotations and labels from all Cluster API Machines,
and its status annotations from the hub's Nodes.

Use this command after uninstalling the manager. Otherwise the hooks block Machine deletion forever.
Other metadata is kept, including the annotation loadbalancer.cluster.x-k8s.io/disabled. Proxies
keep serving, but Machines are no longer drained before deletion.

Stop all managers first, or they revert the cleanup. The command fails while a manager holds the
leader Lease, unless you use --force. It may not detect a manager that runs without leader election.
Paused Machines and Machines of paused Clusters are skipped unless you use --include-paused.
It is safe to run the command repeatedly.

Exit codes:
  0  the cleanup or dry run succeeded
  1  the cleanup was rejected or is incomplete
  2  usage, connection or permission error`,
		Example: `  fairlead manager cleanup --kubeconfig hub.kubeconfig --dry-run
  fairlead manager cleanup --kubeconfig hub.kubeconfig -o json | jq -r '.machines[] | select(.state == "Incomplete") | .name'`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			hub, err := o.hub()
			if err != nil {
				return ExitError{2, err}
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
			defer cancel()
			l, err := cleanup.Run(ctx, hub, options, func(m cleanup.Line) {
				if o.output == "" && !options.DryRun {
					fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s %s\n", m.String(), m.State, m.Message)
				}
			})
			if err != nil {
				return ExitError{2, err}
			}
			return exitStatus(l.State == cleanup.Done || l.State == cleanup.Planned, o.print(cmd, l, l.WriteText))
		},
	}
	o.add(c, "json", "yaml")
	o.setDefaultTimeout(c, 10*time.Minute)
	f := c.Flags()
	f.BoolVar(&options.DryRun, "dry-run", false, "print what would be removed without changing anything")
	f.BoolVar(&options.Force, "force", false, "skip the check for a running manager")
	f.BoolVar(&options.IncludePaused, "include-paused", false, "also clean up Machines if they or their Cluster are paused or in a clusterctl move")
	return withUsageExitCode(c)
}
