package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"fairlead.dev/fairlead/internal/apiproxy"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/proxy/health"
	"k8s.io/client-go/rest"
)

// APIProxyOptions holds the flags of `fairlead api-proxy`.
type APIProxyOptions struct {
	Listen, Service, Fallback, Kubeconfig, StateDir string
}

// RunAPIProxy runs the node-local proxy for the API servers until ctx is canceled. It forwards the kubelet's
// connections directly to the API servers, so that the node does not depend on their load balancer, which is
// only the fallback. It needs no hub.
func RunAPIProxy(ctx context.Context, flags APIProxyOptions, logger *slog.Logger) error {
	listen, err := netip.ParseAddrPort(flags.Listen)
	if err != nil || listen.Port() == 0 || listen.Addr().IsUnspecified() {
		return fmt.Errorf("--listen-address is %q: use an address of this host and a port, such as 127.0.0.1:7445", flags.Listen)
	}
	namespace, service, _ := strings.Cut(flags.Service, "/")
	if namespace == "" || service == "" {
		return fmt.Errorf("--service is %q: use NAMESPACE/NAME", flags.Service)
	}
	fallback, err := endpoint.Parse(flags.Fallback)
	if err != nil {
		return fmt.Errorf("--fallback: %w", err)
	}
	if err := os.MkdirAll(flags.StateDir, 0o700); err != nil {
		return fmt.Errorf("--state-dir: %w", err)
	}
	checker := health.New(health.Options{Logger: logger})
	defer checker.Close()
	plane := builtin.New(builtin.Options{Logger: logger, Suspect: checker.Suspect})
	err = apiproxy.Run(ctx, apiproxy.Options{
		Listen: listen, Namespace: namespace, Service: service, FallbackHost: fallback.Host, FallbackPort: uint16(fallback.Port),
		Config:    func() (*rest.Config, error) { return kubeclient.LoadConfig(flags.Kubeconfig, "", "api-proxy") },
		StateFile: filepath.Join(flags.StateDir, "api-servers.json"), Dataplane: plane, Health: checker, Logger: logger,
	})
	// Watches never end by themselves, so do not wait for open connections.
	done, cancel := context.WithCancel(ctx)
	cancel()
	if closeErr := plane.Close(done); !errors.Is(closeErr, context.Canceled) {
		err = errors.Join(err, closeErr)
	}
	return err
}
