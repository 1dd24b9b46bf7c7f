package command

import (
	"context"
	"errors"

	"fairlead.dev/fairlead/internal/cli"
	"fairlead.dev/fairlead/internal/version"
	"github.com/spf13/cobra"
)

func newCheckCommand() *cobra.Command {
	o, management := tenantFlags{}, false
	c := &cobra.Command{
		Use:   "check",
		Short: "Verify installation, connectivity and RBAC permissions",
		Long: `Verify the installation and print a suggested fix for each problem. The checks cover:
  - the hub's Kubernetes version, CRDs and RBAC permissions
  - the versions of the manager, proxies and agents, and their connections to the hub
  - the proxies' health checks of the Nodes

With --tenant and --tenant-kubeconfig, also check that tenant's cluster. Add --management if it is a
Cluster API management cluster.

The command is read-only. Checks that you lack permission to run are reported as skipped.

Exit codes:
  0  the checks passed, possibly with warnings
  1  at least one check failed
  2  usage, connection or permission error`,
		Example: `  # Check the hub
  fairlead check

  # Also check a tenant cluster
  fairlead check --tenant prod-eu --tenant-kubeconfig prod-eu.kubeconfig

  # List the failed checks
  fairlead check -o json | jq '.checks[] | select(.state == "broken")'`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			hub, err := o.hub()
			if err != nil {
				return ExitError{2, err}
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
			defer cancel()
			r, err := o.check(ctx, hub, management)
			if err != nil {
				return ExitError{2, err}
			}
			return exitStatus(r.OK, o.print(cmd, r, r.WriteText))
		},
	}
	o.add(c, "name of the Tenant to check; requires --tenant-kubeconfig")
	c.Flags().BoolVar(&management, "management", false, "also check the prerequisites of an agent that runs with --management")
	return withUsageExitCode(c)
}

func (o *tenantFlags) check(ctx context.Context, hub *cli.Hub, management bool) (cli.Report, error) {
	cluster, err := o.cluster()
	if err != nil {
		return cli.Report{}, err
	}
	if management && cluster == nil {
		return cli.Report{}, errors.New("--management requires --tenant and --tenant-kubeconfig")
	}
	if (cluster == nil) != (o.tenant == "") {
		return cli.Report{}, errors.New("--tenant and --tenant-kubeconfig must be used together")
	}
	facts, err := hub.Check(ctx, version.String())
	if err != nil {
		return cli.Report{}, err
	}
	if cluster != nil {
		if facts.Cluster, err = cluster.Check(ctx, o.tenant); err != nil {
			return cli.Report{}, err
		}
		if management {
			if facts.Cluster.Management, err = cluster.CheckManagement(ctx, hub); err != nil {
				return cli.Report{}, err
			}
		}
	}
	return cli.Diagnose(facts), nil
}
