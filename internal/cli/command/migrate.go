package command

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/migrate"
	"github.com/spf13/cobra"
)

type migrateFlags struct {
	hubFlags
	filenames   []string
	classesFile string
	tunnel      bool
}

func newMigrateCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "migrate",
		Short: "Plan a migration from ingress-nginx, MetalLB, kube-vip or another Gateway",
	}
	c.AddCommand(newMigrateCheckCommand())
	return c
}

func newMigrateCheckCommand() *cobra.Command {
	o := migrateFlags{}
	c := &cobra.Command{
		Use:   "check",
		Short: "Report which hosts, Gateways, Services and control planes can move to Fairlead",
		Long: `Report for each Ingress host and each Service of type LoadBalancer whether it is ready, changes
its behavior, or is blocked. The check includes the ConfigMap and flags of ingress-nginx, and the
annotations of MetalLB and kube-vip. It assumes a class that uses Envoy. It also covers Gateways
and their routes, with the policies and filters of other implementations.

For a control plane, it reports the virtual IP and what would change. To learn whether the proxies
can announce that address, select the hub with --context, and the cluster with --tenant-context.

The command is read-only, and does not need Fairlead to be installed. It reads all namespaces of the
current cluster, or the manifests in --filename. Of a cluster's Secrets, it reads only the metadata.

Manifests must be rendered. The check skips kustomizations, Helm charts, and the objects of Flux and
Argo CD, and prints the command that renders them.

Exit codes:
  0  nothing is blocked
  1  something is blocked, or the check is incomplete because it skipped input
  2  usage, connection or permission error`,
		Example: `  # Check the current cluster, and write a class for each ingress-nginx controller
  fairlead migrate check --write-classes classes.yaml

  # Check a cluster, and whether the hub's proxies can take over its virtual IP
  fairlead migrate check --context hub --tenant-context prod-us

  # Check a kustomization
  kubectl kustomize overlays/production | fairlead migrate check -f -

  # Check a Helm chart, together with the rendered manifests of the controller
  helm template shop ./chart | fairlead migrate check -f - -f ingress-nginx.yaml

  # List the hosts that are ready
  fairlead migrate check -o json | jq -r '.hosts[] | select(.state == "ready").name'`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.output != "" && !slices.Contains(o.outputs, o.output) {
				return ExitError{2, fmt.Errorf("--output %q: must be one of %s", o.output, strings.Join(o.outputs, ", "))}
			}
			objects, err := o.readObjects(cmd)
			if err != nil {
				return ExitError{2, err}
			}

			if err := o.readHub(cmd, objects); err != nil {
				return ExitError{2, fmt.Errorf("reading the hub: %w", err)}
			}

			objects.Tunnel = o.tunnel
			r := migrate.Check(objects)
			if err := o.writeClasses(r); err != nil {
				return ExitError{2, fmt.Errorf("--write-classes: %w", err)}
			}
			return exitStatus(r.OK, o.print(cmd, r, r.WriteText))
		},
	}
	c.Flags().StringVar(&o.classesFile, "write-classes", "",
		"file for the IngressClasses and IngressClassParameters that replace ingress-nginx, which the results assume")
	c.Flags().BoolVar(&o.tunnel, "tunnel", false, "assume that the cluster joins with --tunnel, so that proxies reach its Pods")
	o.add(c, "json", "yaml")
	c.Flags().StringArrayVarP(&o.filenames, "filename", "f", nil,
		"file or directory of rendered manifests to check instead of a cluster, or - for standard input; can be repeated")
	return withUsageExitCode(c)
}

// writeClasses saves the IngressClasses and IngressClassParameters that replace ingress-nginx to the file in
// --write-classes, if that is set. The report's results assume that the user applies them.
func (o *migrateFlags) writeClasses(r migrate.Report) error {
	if o.classesFile == "" {
		return nil
	}
	text, err := r.ManifestsYAML()
	if err != nil {
		return err
	}
	return os.WriteFile(o.classesFile, text, 0o600) // Headers can hold credentials.
}

// readObjects loads the input of "fairlead migrate check" from the files in --filename, or else from the cluster.
func (o *migrateFlags) readObjects(cmd *cobra.Command) (*migrate.Objects, error) {
	if len(o.filenames) > 0 {
		return migrate.ReadFiles(o.filenames, cmd.InOrStdin())
	}

	cluster, err := o.connectCluster()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()
	return migrate.ReadCluster(ctx, cluster.Client)
}

// readHub adds the hub to the input, if a control plane needs it. Beside files or a tenant cluster, the hub must be
// selected explicitly. Otherwise, the checked cluster may itself be the hub.
func (o *migrateFlags) readHub(cmd *cobra.Command, objects *migrate.Objects) error {
	checksOtherInput := len(o.filenames) > 0 || o.hasTenantCluster()
	isSelected := o.kubeconfig != "" || o.context != ""
	if !objects.HasControlPlane() || checksOtherInput && !isSelected {
		return nil
	}

	return o.withHub(cmd, func(ctx context.Context, hub *inspect.Hub) error {
		err := objects.ReadHub(ctx, hub)
		if !checksOtherInput && isHubAPIMissing(err) {
			return nil
		}
		return err
	})
}
