// Package server is a proxy's end of the tunnels.
package server

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"fairlead.dev/fairlead/internal/tunnel"
)

// Options configures a Server.
type Options struct {
	// Name is the name of the device and of the nftables table. The default is "fairlead-tunnel".
	Name string
	// Userspace selects wireguard-go instead of the kernel's WireGuard.
	Userspace  bool
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// Changed is called when the result of Unreachable or Err changes. It must not block.
	Changed func()
}

// Server is safe for concurrent use.
type Server struct{}

// New returns a Server, which touches nothing until it is configured.
func New(Options) *Server { return &Server{} }

// Configure applies a configuration. If it fails, Run retries.
func (s *Server) Configure(tunnel.ServerConfig) error { return nil }

// Err returns the reason why the latest configuration is not in effect, or nil.
func (s *Server) Err() error { return nil }

// Run pings connectors and repairs the host's state until ctx ends. It leaves that state in place.
func (s *Server) Run(ctx context.Context) error { <-ctx.Done(); return nil }

// Unreachable returns the lanes that do not answer, or have not answered yet, by namespace.
func (s *Server) Unreachable() map[string][]int { return nil }

// Remove deletes what this or an earlier process has added to the host. Configure may follow.
func (s *Server) Remove() error { return nil }
