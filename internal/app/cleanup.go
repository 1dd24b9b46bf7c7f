package app

import (
	"context"
	"fmt"
	"log/slog"

	"fairlead.dev/fairlead/internal/announce/relay"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/dataplane/host/returnpath"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	tunnelserver "fairlead.dev/fairlead/internal/tunnel/server"
)

// purger is a data plane that can remove the state that it leaves on the host after the process
// exits.
type purger interface {
	dataplane.Dataplane
	Purge() error
}

// CleanupDataplane implements `fairlead proxy cleanup`. A stopped proxy leaves its rules, addresses and
// routes on the host, so that traffic continues during a restart. CleanupDataplane removes them, including
// those of the named data plane, without contacting the hub.
func CleanupDataplane(name string, log *slog.Logger) error {
	dp, err := newDataplane(name, DataplaneOptions{Logger: log})
	if err != nil {
		return err
	}
	defer dp.Close(context.Background())
	cleanupHost(log)
	if err := hostports.PurgeAll(); err != nil {
		log.Warn("failed to remove the redirects to private ports", "err", err)
	}
	p, ok := dp.(purger)
	if !ok {
		log.Info("nothing to clean up; this data plane keeps no state on the host", "dataplane", name)
		return nil
	}
	if err := p.Purge(); err != nil {
		return fmt.Errorf("cleaning up data plane %q: %w", name, err)
	}
	log.Info("removed data plane state from this host", "dataplane", name)
	return nil
}

// cleanupHost removes the state that a proxy leaves on the host with any layer 4 data plane.
func cleanupHost(log *slog.Logger) {
	if err := relay.Prune(); err != nil {
		log.Warn("failed to remove the relay rules", "err", err)
	}
	if err := returnpath.Purge(); err != nil {
		log.Warn("failed to remove the routes for replies", "err", err)
	}
	if err := tunnelserver.New(tunnelserver.Options{Name: tunnelDevice, Logger: log}).Remove(); err != nil {
		log.Warn("failed to remove the tunnels", "err", err)
	}
	if err := layer7.Purge(); err != nil {
		log.Warn("failed to remove the addresses of HTTP listeners", "err", err)
	}
}
