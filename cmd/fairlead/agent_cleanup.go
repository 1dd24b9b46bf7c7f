package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/cli/cleanup"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"github.com/spf13/cobra"
)

func newAgentCleanupCommand(log *app.LogOptions) *cobra.Command {
	o, options, management := app.AgentOptions{}, cleanup.Options{Agent: true}, false
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "cleanup",
		Short: "Remove the agent's finalizers and status from all Services and Ingresses",
		Long: `Remove the agent's finalizer, ownership marker, condition and addresses from all Services.
Also remove its finalizer and addresses from Ingresses, and delete their companion Services.
Remove its status from Gateways, their routes and their policies.

Use this command after the hub or this cluster's Tenant was permanently removed. Otherwise deleted
Services wait forever for the hub to release their addresses. The command does not contact the hub
or change fields that other controllers wrote. Stop the agent first, or it reverts the cleanup.

With --management, first remove the agent's hooks, annotations and labels from all Cluster API
Machines, then the finalizers from their LoadBalancers. This fails while an agent or manager is the
leader in this cluster, unless you use --force. Paused Machines and Machines of paused Clusters are
skipped unless you use --include-paused. If any Machine is skipped, no finalizers are removed.`,
		Args: cobra.NoArgs,
		RunE: runWithLogger(log, func(ctx context.Context, logger *slog.Logger) error {
			o.Logger = logger
			if timeout < 0 {
				return fmt.Errorf("--timeout %s: must not be negative", timeout)
			}
			ctx, cancel := context.WithTimeout(ctx, cmp.Or(timeout, 10*time.Minute))
			defer cancel()
			retries := apiretry.LoggedCommand(ctx, logger)
			if timeout > 0 {
				retries.Contact = nil
			}

			if management {
				if err := cleanupMachines(ctx, o, options, retries); err != nil {
					return err
				}
			}
			return app.CleanupAgent(ctx, o, retries)
		}),
	}
	f := c.Flags()
	f.StringVar(&o.Kubeconfig, "kubeconfig", "", "path to the tenant cluster's kubeconfig (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	f.StringVar(&o.Context, "context", "", "name of the kubeconfig context to use")
	f.StringVar(&o.Filter.ClassPrefix, "class-prefix", app.DefaultClassPrefix, "spec.loadBalancerClass prefix (before the slash) of the Services that the agent handles")
	f.BoolVar(&o.Filter.Unclassed, "default-controller", false, "also clean up terminating Services that have neither spec.loadBalancerClass nor the fairlead.dev/loadbalancer annotation; use only if no other controller handles Services without a class")
	f.BoolVar(&management, "management", false, "also clean up Machines and their LoadBalancers; use if the agent ran with --management")
	f.BoolVar(&options.Force, "force", false, "with --management, clean up even if an agent or manager appears to be running")
	f.BoolVar(&options.IncludePaused, "include-paused", false, "with --management, also clean up Machines if they or their Cluster are paused or in a clusterctl move")
	f.DurationVar(&timeout, "timeout", 0, "how long to wait for a result; failed API requests are retried until then (default: 10m)")
	return c
}

// cleanupMachines implements "agent cleanup --management". It removes the agent's hooks, annotations and labels
// from Cluster API Machines, and the finalizers from their LoadBalancers, so that their deletion does not wait for
// an agent that is gone.
func cleanupMachines(ctx context.Context, o app.AgentOptions, options cleanup.Options, retries apiretry.Command) error {
	cfg, err := kubeclient.LoadConfig(o.Kubeconfig, o.Context, "cli")
	if err != nil {
		return err
	}
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return err
	}
	hub, err := inspect.NewHub(apiretry.WithRetries(cfg, retries), scheme)
	if err != nil {
		return err
	}
	l, err := cleanup.Run(ctx, hub, options, func(m cleanup.Line) {
		o.Logger.Info("processed Machine", "machine", m.Namespace+"/"+m.Name, "state", m.State, "removedKeys", m.RemovedKeys, "message", m.Message)
	})
	if err != nil {
		return err
	}
	if l.State != cleanup.Done {
		return fmt.Errorf("some Machines were not cleaned up: %s. %s", l.Message, l.Fix)
	}
	o.Logger.Info(l.Message)
	return nil
}
