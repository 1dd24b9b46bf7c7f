package main

import (
	"context"
	"log/slog"
	"strings"

	"fairlead.dev/fairlead/internal/app"
	"github.com/spf13/cobra"
)

func newProxyCleanupCommand(log *app.LogOptions) *cobra.Command {
	var dataplane string
	c := &cobra.Command{
		Use:   "cleanup",
		Short: "Remove a data plane's rules and addresses from this host",
		Long: `Remove the rules and IP addresses that a data plane left on this host. The nftables data plane keeps
forwarding after its proxy stops, and any data plane can leave addresses behind if it is killed.

This command breaks open connections. First stop all proxies on this host that use the data plane.`,
		Args: cobra.NoArgs,
		RunE: runWithLogger(log, func(_ context.Context, logger *slog.Logger) error { return app.CleanupDataplane(dataplane, logger) }),
	}
	c.Flags().StringVar(&dataplane, "dataplane", "nftables", "data plane to clean up: "+strings.Join(app.Dataplanes(), ", "))
	return c
}
