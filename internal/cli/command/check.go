package command

import (
	"context"
	"errors"
	"time"

	"fairlead.dev/fairlead/internal/cli/check"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/util/version"
	"github.com/spf13/cobra"
)

// checkTimeout is the default --timeout. With --connectivity, a Node may have to pull an image.
const checkTimeout = 5 * time.Minute

type checkFlags struct {
	tenantFlags
	pre                      bool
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

With --tenant-context or --tenant-kubeconfig, also check that cluster. Add --management if it is a
Cluster API management cluster.

With --pre, instead check a cluster before the installation, and print whether it can be a hub or a
tenant, and what to set. The exit code tells whether it can be a hub. With --tenant-context or
--tenant-kubeconfig, check only whether that cluster can be a tenant; this needs no hub.

With --connectivity, also run a Pod in a temporary namespace of the tenant cluster (default: the
hub), expose it with a Service of type LoadBalancer, and request it from this machine on --port.
The Pod uses the agent's image and a copy of its pull secrets. If a Node of the hub announces the
address, a second Pod repeats the request from that Node, with the proxy's image. The temporary
namespaces are deleted afterward, even after a failure or Ctrl-C.

Otherwise, the command is read-only. Checks that you lack permission to run are reported as skipped.
After a timeout or Ctrl-C, the command prints the results that it has.

Exit codes:
  0  the checks passed, possibly with warnings
  1  at least one check failed
  2  usage, connection or permission error`,
		Example: `  # Check a cluster before the installation
  fairlead check --pre

  # Check the hub
  fairlead check

  # Also check a tenant cluster
  fairlead check --tenant-context prod-eu

  # Send a request through a new load balancer
  fairlead check --connectivity --tenant-context prod-eu

  # List the failed checks
  fairlead check -o json | jq '.checks[] | select(.state == "broken")'`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              func(cmd *cobra.Command, _ []string) error { return exitStatus(o.run(cmd)) },
	}
	o.add(c, "name of the Tenant that the tenant cluster must be bound to (default: any)")
	o.setDefaultTimeout(c, checkTimeout)
	c.Flags().BoolVar(&o.pre, "pre", false, "check whether a cluster can be a hub or a tenant, before the installation")
	c.Flags().BoolVar(&o.management, "management", false, "also check the prerequisites of an agent that runs with --management")
	c.Flags().BoolVar(&o.connectivity, "connectivity", false, "also send a request through a temporary load balancer")
	c.Flags().StringVar(&o.workload.Class, "class", "", "LoadBalancerClass for --connectivity, as NAME or PREFIX/NAME (default: the tenant's default class)")
	c.Flags().StringVar(&o.workload.Image, "image", "", "Fairlead image for --connectivity (default: the agent's image)")
	c.Flags().Uint16Var(&o.workload.Port, "port", check.ConnectivityPort, "load balancer port for --connectivity; the AddressPool and your firewalls must allow it")
	return withUsageExitCode(c)
}

func (o *checkFlags) validate() error {
	switch {
	case !o.connectivity && (o.workload.Class+o.workload.Image != "" || o.workload.Port != check.ConnectivityPort):
		return errors.New("--port, --class and --image require --connectivity")
	case o.pre && (o.connectivity || o.management || o.tenant != ""):
		return errors.New("--pre cannot be combined with --connectivity, --management or --tenant")
	case o.workload.Port == 0:
		return errors.New("--port must be between 1 and 65535")
	case (o.management || o.tenant != "") && !o.hasTenantCluster():
		return errors.New("--tenant and --management require --tenant-context or --tenant-kubeconfig")
	}
	return nil
}

// run runs "fairlead check" and prints the report. After a timeout or Ctrl-C, it prints the results so far and marks
// them as incomplete.
func (o *checkFlags) run(cmd *cobra.Command) (passed bool, err error) {
	if err := o.validate(); err != nil {
		return false, err
	}
	if o.pre {
		return o.runPre(cmd)
	}
	hub, err := o.hub()
	if err != nil {
		return false, err
	}
	cluster, err := o.connectCluster()
	if err != nil {
		return false, err
	}

	ctx, cancel := o.queryContext()
	defer cancel()
	progress := func(s string) {
		if o.output == "" || o.connectivity {
			progressTo(cmd.ErrOrStderr())(s)
		}
	}
	facts, err := o.collect(ctx, hub, cluster, progress)
	if err != nil && ctx.Err() == nil && !o.running.timedOut() {
		return false, err
	}

	r := check.Diagnose(facts)
	if err == nil && o.connectivity {
		o.workload.Timeout, o.workload.Progress = o.timeout, progress
		err = check.Connectivity(ctx, hub, cluster, o.workload, &r)
	}
	if err != nil {
		r.MarkIncomplete()
	}
	return r.OK, errors.Join(err, o.print(cmd, r, r.WriteText))
}

// collect reads the facts for "fairlead check" from the hub, and from the tenant or management cluster if the flags
// select one. With an error, it returns what it has read so far.
func (o *checkFlags) collect(ctx context.Context, hub *inspect.Hub, cluster *inspect.Tenant, progress func(string)) (*check.Facts, error) {
	facts, err := check.CollectHub(ctx, hub, version.String(), progress)
	if err != nil || !o.hasTenantCluster() {
		return facts, err
	}

	progress("Checking the tenant cluster")
	facts.Cluster, err = check.CollectTenant(ctx, cluster, o.tenant)
	if err != nil || !o.management {
		return facts, err
	}

	progress("Checking the prerequisites of a management cluster")
	facts.Cluster.Management, err = check.CollectManagement(ctx, cluster, hub)
	return facts, err
}
