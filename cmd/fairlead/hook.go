package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"github.com/spf13/cobra"
)

func newHookCommand() *cobra.Command {
	var kubeconfig, name, hint string
	c := &cobra.Command{Use: "hook", Short: "Run the steps that the Helm charts run before an upgrade or a removal"}
	c.PersistentFlags().StringVar(&kubeconfig, "kubeconfig", "", "path to the cluster's kubeconfig (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	c.PersistentFlags().StringVar(&name, "context", "", "name of the kubeconfig context to use")
	c.PersistentFlags().StringVar(&hint, "hint", "", "text to print if load balancers are in use")
	add := func(use, short string, run func(context.Context, *install.Hub) error) {
		c.AddCommand(&cobra.Command{Use: use, Short: short, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), 4*time.Minute) // Helm waits for 5 minutes.
			defer cancel()
			cfg, err := kubeclient.LoadConfig(kubeconfig, name, "cli")
			if err != nil {
				return err
			}
			hub := &install.Hub{Progress: func(s string) { fmt.Fprintln(cmd.ErrOrStderr(), s) }}
			if hub.Cluster, err = install.Connect(ctx, cfg); err != nil {
				return err
			}
			if err = run(ctx, hub); errors.As(err, &install.InUseError{}) && hint != "" {
				err = fmt.Errorf("%w. %s", err, hint)
			}
			return err
		}})
	}
	add("update-crds", "Apply the CRDs of this version", func(ctx context.Context, h *install.Hub) error { return crd.Install(ctx, h.Config) })
	add("uninstall-hub", "Fail if load balancers are in use; otherwise, delete all Tenants, classes, pools and proxies", func(ctx context.Context, h *install.Hub) error {
		return h.PrepareUninstall(ctx)
	})
	add("uninstall-agent", "Fail if the agent serves Services, Ingresses or Gateways in this cluster; otherwise, delete its companion Services", func(ctx context.Context, h *install.Hub) error {
		if err := h.CheckAgentUnused(ctx); err != nil {
			return err
		}
		return h.RemoveCompanions(ctx)
	})
	return c
}
