// Command fks-provider is an example Cluster API provider for a cloud with managed control planes.
// It reconciles FKSClusters and FKSControlPlanes against the Foo Kubernetes Service (FKS), a
// simulated cloud that runs in this process.
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"syscall"

	"fairlead.dev/fairlead/examples/fks-provider/cloud"
	"fairlead.dev/fairlead/examples/fks-provider/fks"
	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/runtime"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/config"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

type options struct {
	addresses, file, metrics string
	port                     uint
}

func main() {
	var o options
	flag.StringVar(&o.addresses, "addresses", "127.81.0.0/24", "`CIDR` of local addresses to allocate to control planes that do not request an address")
	flag.UintVar(&o.port, "port", 6443, "default port for control planes")
	flag.StringVar(&o.file, "file", "fks.json", "`file` that stores the state of the simulated cloud, including keys and tokens")
	flag.StringVar(&o.metrics, "metrics", "0", "`address` to serve metrics on, or 0 to disable metrics")
	flag.Parse() // controller-runtime registers --kubeconfig.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "fks-provider:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	prefix, err := netip.ParsePrefix(o.addresses)
	if err != nil {
		return fmt.Errorf("--addresses: %w; use a CIDR such as 127.81.0.0/24", err)
	}
	if o.port == 0 || o.port > 65535 {
		return fmt.Errorf("--port: %d is not between 1 and 65535", o.port)
	}
	service, err := cloud.New(cloud.Options{Addresses: prefix, Port: uint16(o.port), File: o.file})
	if err != nil {
		return fmt.Errorf("--file: %w", err)
	}
	defer service.Close()
	cfg, err := config.GetConfig()
	if err != nil {
		return fmt.Errorf("--kubeconfig: %w", err)
	}
	scheme := runtime.NewScheme()
	if err := fks.AddToScheme(scheme); err != nil {
		return err
	}
	ctrl.SetLogger(logr.FromSlogHandler(slog.NewTextHandler(os.Stderr, nil)))
	mgr, err := ctrl.NewManager(cfg, ctrl.Options{Scheme: scheme, Metrics: server.Options{BindAddress: o.metrics}})
	if err != nil {
		return fmt.Errorf("creating the controller manager: %w", err)
	}
	if err := fks.Setup(mgr, fks.Options{Service: service}); err != nil {
		return err
	}
	return mgr.Start(ctx)
}
