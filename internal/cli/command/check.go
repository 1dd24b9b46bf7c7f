package command

import (
	"context"
	"errors"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/cli/check"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/version"
	"github.com/spf13/cobra"
)

// connectivityTimeout is the default --timeout with --connectivity, which may have to pull an image.
const connectivityTimeout = 3 * time.Minute

type checkFlags struct {
	tenantFlags
	management, connectivity bool
	workload                 check.ConnectivityOptions
}

func newCheckCommand() *cobra.Command {
	o := checkFlags{}
	c := &cobra.Command{
		Use:   "check",
		Short: "Verify installation, connectivity and RBAC permissions",
		Long: `Verify the installation and print a suggested fix for each problem. The checks cover:
  - the hub's Kubernetes version, CRDs and RBAC permissions
  - the versions of the manager, proxies and agents, and their connections to the hub
  - the proxies' health checks of the Nodes
  - settings that weaken the isolation of tenants, which are reported as warnings

With --tenant and --tenant-kubeconfig, also check that tenant's cluster. Add --management if it is a
Cluster API management cluster.

With --connectivity, also run a Pod in a temporary namespace of the tenant cluster (default: the
hub), expose it with a Service of type LoadBalancer, and request it from this machine on --port.
The Pod uses the agent's image and a copy of its pull secrets. The namespace is deleted afterward,
even after a failure or Ctrl-C. This needs no --tenant, and raises the default --timeout to 3m.

Otherwise, the command is read-only. Checks that you lack permission to run are reported as skipped.

Exit codes:
  0  the checks passed, possibly with warnings
  1  at least one check failed
  2  usage, connection or permission error`,
		Example: `  # Check the hub
  fairlead check

  # Also check a tenant cluster
  fairlead check --tenant prod-eu --tenant-kubeconfig prod-eu.kubeconfig

  # Send a request through a new load balancer
  fairlead check --connectivity --tenant-context prod-eu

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
			r, err := o.check(ctx, hub)
			if err == nil && o.connectivity {
				err = o.checkConnectivity(cmd, &r)
			}
			if err != nil {
				return ExitError{2, err}
			}
			return exitStatus(r.OK, o.print(cmd, r, r.WriteText))
		},
	}
	o.add(c, "name of the Tenant to check; requires --tenant-kubeconfig")
	c.Flags().BoolVar(&o.management, "management", false, "also check the prerequisites of an agent that runs with --management")
	c.Flags().BoolVar(&o.connectivity, "connectivity", false, "also send a request through a temporary load balancer")
	c.Flags().StringVar(&o.workload.Class, "class", "", "LoadBalancerClass for --connectivity, as NAME or PREFIX/NAME (default: the tenant's default class)")
	c.Flags().StringVar(&o.workload.Image, "image", "", "Fairlead image for --connectivity (default: the agent's image)")
	c.Flags().Uint16Var(&o.workload.Port, "port", check.ConnectivityPort, "load balancer port for --connectivity; the AddressPool and your firewalls must allow it")
	return withUsageExitCode(c)
}

func (o *checkFlags) checkConnectivity(cmd *cobra.Command, r *check.Report) error {
	target := o.tenantFlags
	if o.tenantKubeconfig+o.tenantContext == "" {
		target.tenantKubeconfig, target.tenantContext = o.kubeconfig, o.context
	}
	cluster, err := target.connectCluster()
	if err != nil {
		return err
	}
	o.workload.Timeout = connectivityTimeout
	if cmd.Flags().Changed("timeout") {
		o.workload.Timeout = o.timeout
	}
	o.workload.Progress = func(s string) { fmt.Fprintln(cmd.ErrOrStderr(), s) }
	return check.Connectivity(cmd.Context(), cluster, o.workload, r)
}

func (o *checkFlags) check(ctx context.Context, hub *inspect.Hub) (check.Report, error) {
	cluster, err := o.cluster()
	if err != nil {
		return check.Report{}, err
	}
	if !o.connectivity && (o.workload.Class+o.workload.Image != "" || o.workload.Port != check.ConnectivityPort) {
		return check.Report{}, errors.New("--port, --class and --image require --connectivity")
	}
	if o.workload.Port == 0 {
		return check.Report{}, errors.New("--port must be between 1 and 65535")
	}
	if o.connectivity && o.tenant == "" {
		cluster = nil // The other checks of a tenant cluster need the name of its Tenant.
	}
	if o.management && cluster == nil {
		return check.Report{}, errors.New("--management requires --tenant and --tenant-kubeconfig")
	}
	if (cluster == nil) != (o.tenant == "") {
		return check.Report{}, errors.New("--tenant and --tenant-kubeconfig must be used together")
	}
	facts, err := check.CollectHub(ctx, hub, version.String())
	if err != nil {
		return check.Report{}, err
	}
	if cluster != nil {
		if facts.Cluster, err = check.CollectTenant(ctx, cluster, o.tenant); err != nil {
			return check.Report{}, err
		}
		if o.management {
			if facts.Cluster.Management, err = check.CollectManagement(ctx, cluster, hub); err != nil {
				return check.Report{}, err
			}
		}
	}
	return check.Diagnose(facts), nil
}
