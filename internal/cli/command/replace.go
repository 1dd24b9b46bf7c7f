package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/cli/replace"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/util/version"
	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// oldClusterTimeout is how long the old cluster may take to answer before it counts as unreachable.
const oldClusterTimeout = 10 * time.Second

// kubeconfigFlags select one cluster.
type kubeconfigFlags struct{ kubeconfig, context string }

func (f *kubeconfigFlags) add(c *cobra.Command, prefix, cluster string) {
	c.Flags().StringVar(&f.kubeconfig, prefix+"kubeconfig", "", "path to the "+cluster+"'s kubeconfig (default: that of --kubeconfig)")
	c.Flags().StringVar(&f.context, prefix+"context", "", "name of the "+cluster+"'s kubeconfig context")
}

func (f kubeconfigFlags) isSet() bool { return f != kubeconfigFlags{} }

// format repeats the flags under the given names, each with a leading space.
func (f kubeconfigFlags) format(kubeconfigFlag, contextFlag string) (text string) {
	if f.kubeconfig != "" {
		text += " --" + kubeconfigFlag + " " + f.kubeconfig
	}
	if f.context != "" {
		text += " --" + contextFlag + " " + f.context
	}
	return text
}

type replaceFlags struct {
	installFlags
	options           replace.Options
	from, to          kubeconfigFlags
	toCluster         string
	defaultController bool
}

func newReplaceCommand() *cobra.Command {
	o := &replaceFlags{}
	c := &cobra.Command{
		Use:   "replace TENANT",
		Short: "Move a tenant to another cluster without changing an address",
		Long: `Move all Services, Ingresses and Gateways of a Tenant from its cluster to a new one, which must already
run the same workloads. Addresses, hostnames and DNS records stay the same.

The command compares both clusters, and changes nothing if something would stop working or lose a
restriction. It then revokes the old cluster's credentials, and installs the agent in the new cluster.
The old cluster serves each object until the new one can. Open connections continue until their
drain timeout.

You can interrupt the command and run it again. To go back, swap the contexts. To remove the old
cluster's agent and target ranges, run the command again with --finish. If the old cluster no longer
exists, omit --from-context. The command needs administrator access to the hub and both clusters.

Exit codes:
  0  the step succeeded, or a dry run found no blocker
  1  the move was refused, or the old cluster still serves some objects
  2  usage, connection or permission error`,
		Example: `  fairlead replace prod --context hub --from-context prod-a --to-context prod-b --dry-run
  fairlead replace prod --context hub --from-context prod-a --to-context prod-b
  fairlead replace prod --context hub --from-context prod-a --to-context prod-b --finish`,
		Args: cobra.ExactArgs(1),
		RunE: o.runReplace,
	}
	o.add(c)
	o.addServer(c)
	o.from.add(c, "from-", "old cluster")
	o.to.add(c, "to-", "new cluster")

	f, join := c.Flags(), &o.options.Join
	f.BoolVar(&o.options.DryRun, "dry-run", false, "only list each object, with what is missing or different in the new cluster")
	f.BoolVar(&o.options.Force, "force", false, "move despite blockers; with --finish, stop serving the objects that have not moved")
	f.BoolVar(&o.options.Finish, "finish", false, "wait for open connections, and remove the old cluster's agent and target ranges")
	f.StringVar(&o.toCluster, "to-cluster", "",
		"NAMESPACE/NAME of the new Cluster, for a Tenant that joined automatically (default: the one with the new cluster's endpoint)")
	f.StringSliceVar(&join.TargetCIDRs, "target-cidr", nil, "networks of the new cluster's targets (default: those that join would choose)")
	f.StringVar(&join.Image, "image", "", "the agent's image (default: the image of the hub's manager)")
	f.BoolVar(&o.defaultController, "default-controller", false, "serve Services without spec.loadBalancerClass (default: as the old agent does)")
	f.StringSliceVar(&join.SecretNamespaces, "secret-namespaces", nil,
		`namespaces whose Secrets the agent can read; "" means all (default: as for the old agent)`)
	c.MarkFlagsMutuallyExclusive("dry-run", "finish")
	return withUsageExitCode(c)
}

func (o *replaceFlags) runReplace(cmd *cobra.Command, args []string) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()

	options, err := o.connectAll(ctx, cmd, args[0])
	if err != nil {
		return ExitError{2, err}
	}
	result, err := replace.Run(ctx, options)
	if err != nil {
		return ExitError{2, err}
	}
	return exitStatus(result.Succeeded(), o.print(cmd, result, func(w io.Writer) error { return result.WriteText(w, options.DryRun) }))
}

// connectAll validates the flags, and connects to the three clusters.
func (o *replaceFlags) connectAll(ctx context.Context, cmd *cobra.Command, tenant string) (replace.Options, error) {
	options := o.options
	options.Tenant = tenant
	options.Join.Name = tenant
	if err := o.applyFlags(cmd, &options); err != nil {
		return options, err
	}

	hub, err := o.connect(ctx, o.kubeconfig, o.context)
	if err != nil {
		return options, err
	}
	options.Hub = &install.Hub{Cluster: hub, Server: o.server, ProxyURL: o.proxyURL, Progress: progressTo(cmd.ErrOrStderr())}
	options.To, err = o.connect(ctx, cmp.Or(o.to.kubeconfig, o.kubeconfig), o.to.context)
	if err != nil {
		return options, err
	}
	if o.from.isSet() {
		if err := o.connectOldCluster(ctx, &options); err != nil {
			return options, err
		}
	}

	if options.Finish {
		return options, nil
	}
	if err := checkBeforeJoin(ctx, options.To, options.Hub.Progress); err != nil {
		return options, err
	}
	return options, options.Hub.CheckJoinSkew(ctx, version.String(), options.Join)
}

func (o *replaceFlags) applyFlags(cmd *cobra.Command, options *replace.Options) error {
	if !o.to.isSet() {
		return errors.New("select the new cluster with --to-context or --to-kubeconfig")
	}
	if o.toCluster != "" {
		namespace, name, _ := strings.Cut(o.toCluster, "/")
		if namespace == "" || name == "" {
			return fmt.Errorf("--to-cluster %q: use the form NAMESPACE/NAME", o.toCluster)
		}
		options.ToCluster.Namespace, options.ToCluster.Name = namespace, name
	}
	if cmd.Flags().Changed("default-controller") {
		options.Join.DefaultController = &o.defaultController
	}

	forHelm := func(f kubeconfigFlags) string {
		f.kubeconfig = cmp.Or(f.kubeconfig, o.kubeconfig)
		return f.format("kubeconfig", "kube-context")
	}
	options.Flags = replace.Flags{
		Hub:      kubeconfigFlags{o.kubeconfig, o.context}.format("kubeconfig", "context"),
		From:     o.from.format("from-kubeconfig", "from-context"),
		To:       o.to.format("to-kubeconfig", "to-context"),
		HelmFrom: forHelm(o.from),
		HelmTo:   forHelm(o.to),
	}
	return o.checkOutput()
}

// connectOldCluster sets options.From, or options.FromError if that cluster does not answer. An unknown context or a
// rejected credential is an error, because the cluster may well be running.
func (o *replaceFlags) connectOldCluster(ctx context.Context, options *replace.Options) error {
	kubeconfig := cmp.Or(o.from.kubeconfig, o.kubeconfig)
	cfg, _, err := kubeclient.LoadConfigAndNamespace(kubeconfig, o.from.context, "cli")
	if err != nil {
		return fmt.Errorf("%w; if the old cluster no longer exists, omit --from-context", err)
	}

	cfg.Timeout = oldClusterTimeout
	_, err = install.ConnectWithoutTimeout(ctx, cfg)
	if apierrors.IsUnauthorized(err) || apierrors.IsForbidden(err) {
		return err
	}
	if err != nil {
		options.FromError = err
		return nil
	}
	options.From, err = o.connect(ctx, kubeconfig, o.from.context)
	return err
}
