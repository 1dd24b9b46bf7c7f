package main

import (
	"context"
	"log/slog"

	"fairlead.dev/fairlead/internal/app"
	"github.com/spf13/cobra"
)

func newAPIProxyCommand(log *app.LogOptions) *cobra.Command {
	var o app.APIProxyOptions
	c := &cobra.Command{
		Use:   "api-proxy",
		Short: "Connect a node's kubelet to the API servers without the load balancer",
		Long: `Forward local connections to the API servers that a Service's EndpointSlices list and that pass a
/readyz check. The list is saved, so the proxy also starts while the load balancer is down. If it
knows no healthy API server, it uses --fallback. It needs no hub.`,
		Args: cobra.NoArgs,
		RunE: runWithLogger(log, func(ctx context.Context, logger *slog.Logger) error { return app.RunAPIProxy(ctx, o, logger) }),
	}
	f := c.Flags()
	f.StringVar(&o.Fallback, "fallback", "", "host:port of the API load balancer (required)")
	f.StringVar(&o.Listen, "listen-address", "127.0.0.1:7445", "listen address for the kubelet")
	f.StringVar(&o.Service, "service", "kube-system/internal-lb", "NAMESPACE/NAME of the Service that selects the API servers")
	f.StringVar(&o.Kubeconfig, "kubeconfig", "/etc/kubernetes/kubelet.conf", "kubeconfig that can list and watch the Service's EndpointSlices")
	f.StringVar(&o.StateDir, "state-dir", "/var/lib/fairlead-api-proxy", "directory in which to save the API servers' addresses")
	return c
}
