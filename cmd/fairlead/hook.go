package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"github.com/spf13/cobra"
)

const (
	// hookTimeout and hookCleanupTimeout together stay below the 5 minutes for which Helm waits.
	hookTimeout        = 4 * time.Minute
	hookCleanupTimeout = 30 * time.Second
)

// hookOptions holds the flags that all steps of "fairlead hook" share.
type hookOptions struct {
	kubeconfig, context string
	// helmEvent is empty if a user runs the step.
	helmEvent string
	withAgent bool
}

// hookStep is a subcommand of "fairlead hook".
type hookStep struct {
	name, summary string
	// chart runs the step.
	chart install.Chart
	run   func(context.Context, *install.Hub) error
}

// newHookCommand returns "fairlead hook", whose subcommands the Helm charts run to check and prepare an upgrade, a
// rollback or a removal. Users can also run them by hand.
func newHookCommand() *cobra.Command {
	o := &hookOptions{}
	c := &cobra.Command{Use: "hook", Short: "Run the steps that the Helm charts run before an upgrade, a rollback or a removal"}
	c.PersistentFlags().StringVar(&o.kubeconfig, "kubeconfig", "", "path to the cluster's kubeconfig (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	c.PersistentFlags().StringVar(&o.context, "context", "", "name of the kubeconfig context to use")
	c.PersistentFlags().StringVar(&o.helmEvent, "helm-event", "",
		"event at which Helm runs the step, such as pre-delete; the step then revokes its own permissions when it ends")
	c.PersistentFlags().BoolVar(&o.withAgent, "with-agent", false, "make the steps for the hub include its own agent")

	for _, step := range o.steps() {
		c.AddCommand(&cobra.Command{
			Use:   step.name,
			Short: step.summary,
			Args:  cobra.NoArgs,
			RunE:  func(cmd *cobra.Command, _ []string) error { return o.run(cmd, step) },
		})
	}
	return c
}

// steps lists the subcommands of "fairlead hook", which the Helm charts run before an upgrade, a rollback or a
// removal. Each row names the chart that runs it.
func (o *hookOptions) steps() []hookStep {
	const hub, agent = install.HubChart, install.AgentChart
	return []hookStep{
		{"check-hub", "Fail if the hub's configuration has fields that this version does not know", hub, o.checkHub},
		{"check-agent", "Fail if the agent's configuration has fields that this version does not know", agent, checkAgent},
		{"update-crds", "Run check-hub, and apply the CRDs of this version", hub, o.updateCRDs},
		{"uninstall-hub", "Fail if load balancers are in use; otherwise, delete all Tenants, classes, pools and proxies", hub, o.uninstallHub},
		{"remove-proxies", "Delete the proxies' DaemonSet, wait for its Pods, and delete their namespace", hub, removeProxies},
		{"uninstall-agent", "Fail if the agent serves Services, Ingresses or Gateways in this cluster; otherwise, stop it and clean up", agent, o.uninstallAgent},
	}
}

// run connects to the cluster and runs one step of "fairlead hook", with retries while the API server is
// unavailable. If Helm started the step, run then revokes the hook's permissions, even if the step failed.
func (o *hookOptions) run(cmd *cobra.Command, step hookStep) error {
	// The requests of the cleanup need retries too, so this context outlives that of the step.
	ctx, cancel := context.WithTimeout(cmd.Context(), hookTimeout+hookCleanupTimeout)
	defer cancel()
	stepCtx, cancelStep := context.WithTimeout(ctx, hookTimeout)
	defer cancelStep()

	cfg, err := kubeclient.LoadConfig(o.kubeconfig, o.context, "cli")
	if err != nil {
		return err
	}
	hub := &install.Hub{Progress: func(s string) { fmt.Fprintln(cmd.ErrOrStderr(), s) }}
	cfg = apiretry.WithRetries(cfg, apiretry.Command{
		Context: func() (context.Context, context.CancelFunc) { return context.WithCancel(ctx) },
		OnRetry: func(err error) { hub.Progress("Waiting for the API server: " + err.Error()) },
	})
	hub.Cluster, err = install.ConnectWithoutTimeout(stepCtx, cfg)
	if err != nil {
		return err
	}

	err = apiretry.Do(stepCtx, func() error { return step.run(stepCtx, hub) })
	if o.helmEvent == "" {
		return err
	}
	return o.finishHelmHook(ctx, hub, step, err)
}

// finishHelmHook adds the recovery command to the step's error, if there is one, and revokes the hook's permissions.
func (o *hookOptions) finishHelmHook(ctx context.Context, hub *install.Hub, step hookStep, stepErr error) error {
	// A failed upgrade leaves a release that accepts all commands. The other events leave it pending.
	if stepErr != nil && o.helmEvent != "pre-upgrade" {
		stepErr = fmt.Errorf("%w. %s", stepErr, hub.RecoveryAdvice(ctx, step.chart))
	}

	revokeErr := apiretry.Do(ctx, func() error { return hub.RevokeHook(ctx, step.chart) })
	if stepErr == nil && revokeErr != nil {
		hub.Progress(revokeErr.Error()) // Helm deletes the binding if all hooks succeed.
		return nil
	}
	return errors.Join(stepErr, revokeErr)
}

func (o *hookOptions) checkHub(ctx context.Context, h *install.Hub) error {
	if err := h.CheckHubFields(ctx); err != nil || !o.withAgent {
		return err
	}
	return h.CheckAgentFields(ctx)
}

func checkAgent(ctx context.Context, h *install.Hub) error { return h.CheckAgentFields(ctx) }

func (o *hookOptions) updateCRDs(ctx context.Context, h *install.Hub) error {
	if err := o.checkHub(ctx, h); err != nil {
		return err
	}
	if err := h.CheckCRDUpdate(ctx); err != nil {
		return err
	}
	return crd.Install(ctx, h.Config)
}

func (o *hookOptions) uninstallHub(ctx context.Context, h *install.Hub) error {
	if err := h.PrepareUninstall(ctx); err != nil || !o.withAgent {
		return err
	}
	return h.StopAgent(ctx, h.Cluster)
}

func removeProxies(ctx context.Context, h *install.Hub) error { return h.RemoveProxyPods(ctx) }

// uninstallAgent prepares the removal of the agent's Helm chart. It stops the agent only once no Service, Ingress
// or Gateway uses it. When a user runs the step, it also removes the tunnel's state.
func (o *hookOptions) uninstallAgent(ctx context.Context, h *install.Hub) error {
	if err := h.WaitUntilAgentUnused(ctx, h.Cluster); err != nil {
		return err
	}
	if err := h.StopAgent(ctx, h.Cluster); err != nil {
		return err
	}
	if o.helmEvent != "" {
		return nil // Hooks have no access to Secrets. Helm deletes the tunnel's keys with their namespace.
	}
	return h.RemoveTunnelState(ctx)
}
