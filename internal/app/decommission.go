package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	announcecontroller "fairlead.dev/fairlead/internal/announce/controller"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy"
	"fairlead.dev/fairlead/internal/proxy/certificates"
	"fairlead.dev/fairlead/internal/proxy/tunnels"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/backoff"
)

const ringUpdateDelay = 500 * time.Millisecond

// DecommissionOptions configures `fairlead proxy decommission`.
type DecommissionOptions struct {
	Kubeconfig, Context string
	Name, StateDir      string
	RuntimeDir          string
	// Dataplane names the data plane to clean up if the proxy is not running. It defaults to the one
	// in the Proxy object.
	Dataplane string
	Timeout   time.Duration
	Force     bool
	// RetryUntil is the time until which a forced decommissioning of a stopped proxy retries its status update.
	RetryUntil time.Time
	Logger     *slog.Logger
}

// DecommissionProxy takes a proxy out of service and waits for that to complete. It then removes the rules,
// routes, tunnels and state files that the proxy has left on this host.
func DecommissionProxy(ctx context.Context, o DecommissionOptions) error {
	if err := checkProxyName(o.Name); err != nil {
		return err
	}
	if o.Timeout < 0 {
		return errors.New("--timeout: must not be negative")
	}
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return err
	}
	cfg, err := kubeclient.LoadConfig(o.Kubeconfig, o.Context, "proxy")
	if err != nil {
		return err
	}
	if o.StateDir != "" { // The kubeconfig's own token may have expired.
		_, cfg = credential.New(ctx, cfg, proxyCredential(o.Kubeconfig, o.Context, o.StateDir, o.Name, o.Logger))
	}
	if !o.Force { // A forced cleanup must not wait for the hub.
		cfg = apiretry.WithRetries(cfg, apiretry.LoggedCommand(ctx, o.Logger))
	}
	hub, err := watch.NewClient(cfg, scheme, o.Name, func(string, error) {})
	if err != nil {
		return err
	}
	ports := hostports.New(hostports.Options{Proxy: o.Name, Logger: o.Logger})
	err = proxy.Decommission(ctx, proxy.DecommissionOptions{
		Name: o.Name, StateDir: o.StateDir, Timeout: o.Timeout, Force: o.Force, Hub: hub, Logger: o.Logger,
		Dataplane: o.Dataplane, RetryUntil: o.RetryUntil,
		NewDataplane: func(name string) (dataplane.Dataplane, error) {
			return newDataplane(name, DataplaneOptions{Logger: o.Logger, Ports: ports})
		},
		NewBuilder: func(pool string, dp dataplane.Dataplane) proxy.Builder {
			return translate.New(translate.Options{ProxyPool: pool, Check: dp.Check})
		},
	})
	ports.Close() // Its repairs would undo the cleanup.
	if err != nil {
		return fmt.Errorf("proxy %s: %w", o.Name, err)
	}
	// The other proxies relay through this host until they see that it is decommissioned.
	backoff.Sleep(ctx, ringUpdateDelay)
	cleanupHost(o.Logger)
	if err := hostports.Purge(o.Name); err != nil {
		o.Logger.Warn("failed to remove the redirects to private ports", "err", err)
	}
	if o.RuntimeDir != "" {
		if err := os.RemoveAll(certificates.CacheFile(o.RuntimeDir, o.Name)); err != nil {
			o.Logger.Warn("failed to remove the cached certificates", "err", err)
		}
		if err := os.RemoveAll(announcecontroller.BootFile(o.RuntimeDir, o.Name)); err != nil {
			o.Logger.Warn("failed to remove the record of the host's boot", "err", err)
		}
	}
	if o.StateDir == "" {
		return nil
	}
	return errors.Join(
		os.RemoveAll(announcecontroller.StateFile(o.StateDir, o.Name)),
		os.RemoveAll(tunnels.KeyFile(o.StateDir, o.Name)),
		envoy.UnpublishSupervisor(o.StateDir),
		os.RemoveAll(proxy.DataplaneFile(o.StateDir, o.Name)),
	)
}
