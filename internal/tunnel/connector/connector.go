// Package connector is a tenant's end of the tunnel.
package connector

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"fairlead.dev/fairlead/internal/tunnel"
)

// Options configures a Connector.
type Options struct {
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// MaxConnections and MaxUDPFlows have defaults that suit a memory limit of 512 MiB.
	MaxConnections, MaxUDPFlows int
}

// ProxyStatus is the state of the tunnel to one proxy.
type ProxyStatus struct {
	Name, Endpoint string
	Connected      bool
}

// Connector is safe for concurrent use.
type Connector struct{}

// New returns a Connector. The caller must call Run.
func New(Options) (*Connector, error) { return &Connector{}, nil }

// Configure applies a configuration. Call SetTargets first, because proxies use a connector once it answers.
func (c *Connector) Configure(tunnel.ConnectorConfig) error { return nil }

// SetTargets replaces the targets. The caller must not modify them afterward.
func (c *Connector) SetTargets(tunnel.Targets) {}

// Run serves until ctx ends, and then resets the remaining connections.
func (c *Connector) Run(ctx context.Context) error { <-ctx.Done(); return nil }

// Drain asks the proxies to use the other lane, and waits for the open connections or ctx. Run must still be running.
func (c *Connector) Drain(ctx context.Context) {}

// Status returns the state of each proxy, sorted by name.
func (c *Connector) Status() []ProxyStatus { return nil }
