package app

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/util/backoff"
)

// EnvoySupervisor implements `fairlead envoy`.
type EnvoySupervisor = envoy.Supervisor

// EnvoySocketDir returns the directory that a proxy with the given --runtime-dir shares with Envoy.
func EnvoySocketDir(runtimeDir string) string {
	return HTTPOptions{RuntimeDir: runtimeDir}.envoySocketDir()
}

// startPublishingSupervisor copies this binary to the state directory, from which Envoy's Pod runs it as "fairlead
// envoy". It retries in the background, because a slow or full disk must not delay the proxy.
func startPublishingSupervisor(ctx context.Context, stateDir string, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			err := envoy.PublishSupervisor("/proc/self/exe", stateDir)
			if err == nil {
				return
			}
			log.Warn("failed to publish the supervisor that Envoy needs to start; check --state-dir", "err", err)
			backoff.Sleep(ctx, time.Minute)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
