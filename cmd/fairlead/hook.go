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
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func newHookCommand() *cobra.Command {
	var kubeconfig, name string
	var release client.ObjectKey
	c := &cobra.Command{Use: "hook", Short: "Run the steps that the Helm charts run before an upgrade, a rollback or a removal"}
	c.PersistentFlags().StringVar(&kubeconfig, "kubeconfig", "", "path to the cluster's kubeconfig (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	c.PersistentFlags().StringVar(&name, "context", "", "name of the kubeconfig context to use")
	c.PersistentFlags().StringVar(&release.Name, "release", "", "Helm release whose status to restore if the step refuses a rollback or a removal")
	c.PersistentFlags().StringVar(&release.Namespace, "release-namespace", "default", "namespace of that release")
	withAgent := c.PersistentFlags().Bool("with-agent", false, "make the steps for the hub include its own agent")
	add := func(use, short string, run func(context.Context, *install.Hub) error) {
		c.AddCommand(&cobra.Command{Use: use, Short: short, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), 4*time.Minute) // Helm waits for 5 minutes.
			defer cancel()
			cfg, err := kubeclient.LoadConfig(kubeconfig, name, "cli")
			if err != nil {
				return err
			}
			hub := &install.Hub{Progress: func(s string) { fmt.Fprintln(cmd.ErrOrStderr(), s) }}
			cfg = apiretry.WithRetries(cfg, apiretry.Command{
				Context: func() (context.Context, context.CancelFunc) { return context.WithCancel(ctx) },
				OnRetry: func(err error) { hub.Progress("Waiting for the API server: " + err.Error()) },
			})
			hub.Cluster, err = install.ConnectWithoutTimeout(ctx, cfg)
			if err != nil {
				return err
			}

			err = apiretry.Do(ctx, func() error { return run(ctx, hub) })
			if err == nil || release.Name == "" {
				return err
			}
			return restoreRelease(cmd.Context(), hub, release, err) // ctx may have ended.
		}})
	}

	checkHub := func(ctx context.Context, h *install.Hub) error {
		if err := h.CheckHubFields(ctx); err != nil || !*withAgent {
			return err
		}
		return h.CheckAgentFields(ctx)
	}
	add("check-hub", "Fail if the hub's configuration has fields that this version does not know", checkHub)
	add("check-agent", "Fail if the agent's configuration has fields that this version does not know", func(ctx context.Context, h *install.Hub) error {
		return h.CheckAgentFields(ctx)
	})
	add("update-crds", "Run check-hub, and apply the CRDs of this version", func(ctx context.Context, h *install.Hub) error {
		if err := checkHub(ctx, h); err != nil {
			return err
		}
		if err := h.CheckCRDUpdate(ctx); err != nil {
			return err
		}
		return crd.Install(ctx, h.Config)
	})
	add("uninstall-hub", "Fail if load balancers are in use; otherwise, delete all Tenants, classes, pools and proxies", func(ctx context.Context, h *install.Hub) error {
		if err := h.PrepareUninstall(ctx); err != nil || !*withAgent {
			return err
		}
		return h.StopAgent(ctx, h.Cluster)
	})
	add("remove-proxies", "Delete the proxies' DaemonSet, and wait for its Pods", func(ctx context.Context, h *install.Hub) error {
		return h.RemoveProxyPods(ctx)
	})
	add("uninstall-agent", "Fail if the agent serves Services, Ingresses or Gateways in this cluster; otherwise, stop it and clean up", func(ctx context.Context, h *install.Hub) error {
		if err := h.WaitUntilAgentUnused(ctx, h.Cluster); err != nil {
			return err
		}
		if err := h.StopAgent(ctx, h.Cluster); err != nil {
			return err
		}
		return h.RemoveTunnelState(ctx)
	})
	return c
}

// restoreRelease reverts what Helm recorded before it ran a hook that failed. It returns that failure with the outcome.
func restoreRelease(ctx context.Context, hub *install.Hub, release client.ObjectKey, failure error) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	var restore func(context.Context, client.ObjectKey) error
	switch {
	case errors.As(failure, &install.InUseError{}):
		restore = hub.KeepRelease
	case errors.Is(failure, install.ErrUnknownFields):
		restore = hub.CancelRollback
	default:
		return failure
	}

	if err := apiretry.Do(ctx, func() error { return restore(ctx, release) }); err != nil {
		return fmt.Errorf("%w. To keep the release instead, run helm rollback with its current revision (%w)", failure, err)
	}
	return fmt.Errorf("%w. The release stays installed", failure)
}
