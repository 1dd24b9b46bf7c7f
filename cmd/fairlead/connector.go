package main

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"time"

	"fairlead.dev/fairlead/internal/app"
	"github.com/spf13/cobra"
)

func newConnectorCommand(log *app.LogOptions) *cobra.Command {
	var o app.ConnectorOptions
	c := &cobra.Command{
		Use:   "connector",
		Short: "Carry traffic from the proxies' tunnel to a tenant cluster's Pods",
		Long: `Run one of a tenant cluster's two connectors. It opens a WireGuard tunnel to each proxy, and forwards
traffic only to the addresses and ports that the agent has published. It needs no privileges.

The connector reads its key, the proxies and its targets from its own cluster, so it can restart while
the agent or the hub is down. On SIGTERM, it moves new connections to the other connector and drains.`,
		Args: cobra.NoArgs,
		RunE: runWithLogger(log, func(ctx context.Context, logger *slog.Logger) error {
			if o.MemoryLimit > 0 && os.Getenv("GOMEMLIMIT") == "" {
				debug.SetMemoryLimit(o.MemoryLimit / 5 * 4) // The container also pays for the kernel's socket buffers.
			}
			o.Logger = logger
			return app.RunConnector(ctx, o)
		}),
	}
	f := c.Flags()
	f.StringVar(&o.Kubeconfig, "kubeconfig", "",
		"path to the tenant cluster's kubeconfig (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	f.StringVar(&o.PodName, "name", "", "name of this Pod, fairlead-connector-0 or fairlead-connector-1; required")
	f.DurationVar(&o.DrainTimeout, "shutdown-timeout", time.Minute, "how long open connections can continue after SIGTERM")
	f.Int64Var(&o.MemoryLimit, "memory-limit", 0,
		"the container's memory limit in bytes, for the garbage collector and the limits on connections (default: limits for 512 MiB)")
	f.StringVar(&o.HealthAddress, "health-address", "", "listen address that serves only /healthz and /readyz (default: disabled)")
	addMetricsFlags(c, &o.Metrics)
	return c
}
