// Command foo-provider is an example load balancer provider. It implements FooLoadBalancers with a
// simulated cloud whose TCP load balancers run in this process.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"syscall"
	"time"

	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/examples/foo-provider/balancer"
	"fairlead.dev/fairlead/examples/foo-provider/foo"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/sdk/webhook"
	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/runtime"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/config"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

type options struct {
	addresses, metrics, serve, webhook, control string
	delay                                       time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.addresses, "addresses", "127.80.0.0/24", "`CIDR` of local addresses to allocate to load balancers that do not request an address")
	flag.DurationVar(&o.delay, "apply-delay", 0, "simulated delay before target changes take effect")
	flag.StringVar(&o.metrics, "metrics", "0", "`address` to serve metrics on, or 0 to disable metrics")
	flag.StringVar(&o.serve, "serve", "", "serve the provider webhook API on this `address`, without authentication, instead of running the controller")
	flag.StringVar(&o.control, "control", "", "loopback `address` of the fault injection API; GET shows the settings, and PUT replaces them, for example with {\"applyDelay\": \"5s\", \"faults\": {\"SetTargets\": \"halves\"}}")
	flag.StringVar(&o.webhook, "webhook", "", "`URL` of a provider webhook to use instead of the simulated cloud")
	flag.Parse() // controller-runtime registers --kubeconfig.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "foo-provider:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	prefix, err := netip.ParsePrefix(o.addresses)
	if err != nil {
		return fmt.Errorf("--addresses: %w; use a CIDR such as 127.80.0.0/24", err)
	}
	cloud := balancer.New(balancer.Options{Addresses: prefix, ApplyDelay: o.delay})
	defer cloud.Close()
	if o.control != "" {
		stop, err := serveControl(o.control, cloud)
		if err != nil {
			return fmt.Errorf("--control: %w", err)
		}
		defer stop()
	}
	if o.serve != "" {
		return serve(ctx, o.serve, cloud)
	}
	opts := foo.Options(cloud)
	if o.webhook != "" {
		if opts.Provider, err = webhook.New(webhook.Options{URL: o.webhook}); err != nil {
			return fmt.Errorf("--webhook: %w", err)
		}
	}
	return runController(ctx, o.metrics, opts)
}

// serveControl serves the fault injection API until the returned function is called.
func serveControl(address string, cloud *balancer.Cloud) (stop func(), err error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil || !at.Addr().IsLoopback() {
		return nil, fmt.Errorf("%q must be a loopback address with a port, such as 127.0.0.1:9091, because the API is unauthenticated", address)
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	s := &http.Server{Handler: cloud.Control(), ReadHeaderTimeout: 10 * time.Second}
	go func() {
		if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			slog.Error("fault injection server failed", "error", err)
		}
	}()
	return func() { s.Close() }, nil
}

// serve serves the provider webhook API until ctx is canceled.
func serve(ctx context.Context, address string, cloud *balancer.Cloud) error {
	s := &http.Server{
		Addr:              address,
		Handler:           webhook.Handler(&foo.Provider{Cloud: cloud}, func() provider.Object { return &api.FooLoadBalancer{} }),
		ReadHeaderTimeout: 10 * time.Second,
	}
	stop := context.AfterFunc(ctx, func() { s.Close() })
	defer stop()
	if err := s.ListenAndServe(); err != nil && !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("--serve: %w", err)
	}
	return nil
}

// runController runs the controller until ctx is canceled.
func runController(ctx context.Context, metrics string, o provider.Options) error {
	cfg, err := config.GetConfig()
	if err != nil {
		return fmt.Errorf("--kubeconfig: %w", err)
	}
	scheme := runtime.NewScheme()
	if err := errors.Join(provider.AddToScheme(scheme), api.AddToScheme(scheme)); err != nil {
		return err
	}
	ctrl.SetLogger(logr.FromSlogHandler(slog.NewTextHandler(os.Stderr, nil)))
	mgr, err := ctrl.NewManager(cfg, ctrl.Options{Scheme: scheme, NewCache: provider.NewCache, Metrics: server.Options{BindAddress: metrics}})
	if err != nil {
		return fmt.Errorf("creating the controller manager: %w", err)
	}
	if err := provider.Setup(ctx, mgr, o); err != nil {
		return err
	}
	return mgr.Start(ctx)
}
