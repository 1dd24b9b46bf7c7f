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
	c := &cobra.Command{Use: "hook", Short: "Run the steps that the Helm charts run before an upgrade or a removal"}
	c.PersistentFlags().StringVar(&kubeconfig, "kubeconfig", "", "path to the cluster's kubeconfig (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	c.PersistentFlags().StringVar(&name, "context", "", "name of the kubeconfig context to use")
	c.PersistentFlags().StringVar(&release.Name, "release", "", "Helm release to keep installed if load balancers are in use")
	c.PersistentFlags().StringVar(&release.Namespace, "release-namespace", "default", "namespace of that release")
	withAgent := c.PersistentFlags().Bool("with-agent", false, "make uninstall-hub also remove the agent in the hub")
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
			if !errors.As(err, &install.InUseError{}) || release.Name == "" {
				return err
			}
			keepCtx, cancelKeep := context.WithTimeout(cmd.Context(), 30*time.Second) // ctx may have ended.
			defer cancelKeep()
			keepErr := apiretry.Do(keepCtx, func() error { return hub.KeepRelease(keepCtx, release) })
			if keepErr != nil {
				return fmt.Errorf("%w. To keep the release instead, run helm rollback with its current revision (%w)", err, keepErr)
			}
			return fmt.Errorf("%w. The release stays installed", err)
		}})
	}
	add("update-crds", "Apply the CRDs of this version", func(ctx context.Context, h *install.Hub) error { return crd.Install(ctx, h.Config) })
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
