package app

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	tunnelconnector "fairlead.dev/fairlead/internal/tunnel/connector"
	"fairlead.dev/fairlead/internal/tunnel/connectorpod"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
)

// ConnectorOptions configures `fairlead connector`.
type ConnectorOptions struct {
	// Kubeconfig selects the tenant cluster.
	Kubeconfig string
	// PodName ends with the connector's ordinal.
	PodName string
	// DrainTimeout is how long open connections can continue at shutdown.
	DrainTimeout time.Duration
	// MemoryLimit is the container's memory limit in bytes, or zero if it is unknown.
	MemoryLimit int64
	Metrics     MetricsOptions
	// HealthAddress is an optional listen address that serves only /healthz and /readyz.
	HealthAddress string
	Logger        *slog.Logger
}

// RunConnector runs a tenant's end of the tunnel until ctx is canceled and its connections have drained.
func RunConnector(ctx context.Context, o ConnectorOptions) error {
	lane, err := connectorpod.LaneOf(o.PodName)
	if err != nil {
		return err
	}
	cfg, err := kubeclient.LoadConfig(o.Kubeconfig, "", "connector")
	if err != nil {
		return err
	}
	core, err := corev1client.NewForConfig(apiretry.WithReconnect(cfg))
	if err != nil {
		return fmt.Errorf("creating the cluster client: %w", err)
	}

	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	c, err := tunnelconnector.New(tunnelconnector.Options{
		Logger:      o.Logger,
		Registerer:  registry,
		MemoryLimit: o.MemoryLimit,
	})
	if err != nil {
		return fmt.Errorf("creating the connector: %w", err)
	}
	pod := &connectorpod.Pod{Connector: c, Lane: lane, DrainTimeout: o.DrainTimeout, Logger: o.Logger}

	health := healthMuxWithReason(pod.NotReady)
	stopMetrics, err := serveMetrics(o.Metrics, cfg, health, registry, o.Logger)
	if err != nil {
		return err
	}
	defer stopMetrics()
	if o.HealthAddress != o.Metrics.Address {
		stopHealth, err := serveHTTP(o.HealthAddress, nil, health, o.Logger)
		if err != nil {
			return err
		}
		defer stopHealth()
	}

	o.Logger.Info("starting connector", "ordinal", lane)
	return pod.Run(ctx, core.RESTClient())
}
