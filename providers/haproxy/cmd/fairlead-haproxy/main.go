// Command fairlead-haproxy is the provider for HAProxy hosts. Its subcommand "controller" runs in the
// hub, and "host" runs next to each HAProxy.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"time"

	"fairlead.dev/fairlead/providers/haproxy/api"
	"fairlead.dev/fairlead/providers/haproxy/channel"
	"fairlead.dev/fairlead/providers/haproxy/host"
	"fairlead.dev/fairlead/sdk/provider"
	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/runtime"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/healthz"
)

// systemNamespace holds the Lease for leader election, as config/rbac.yaml allows.
const systemNamespace = "fairlead-haproxy-system"

func main() {
	slog.SetDefault(slog.New(slog.NewJSONHandler(os.Stderr, nil)))
	ctrl.SetLogger(logr.FromSlogHandler(slog.Default().Handler()))

	root := &cobra.Command{Use: "fairlead-haproxy", Short: "Implement LoadBalancers on HAProxy hosts", SilenceUsage: true}
	certDir := root.PersistentFlags().String("cert-dir", "/etc/fairlead-haproxy", "directory with ca.crt, tls.crt and tls.key")
	root.AddCommand(controllerCommand(certDir), hostCommand(certDir))
	if err := root.ExecuteContext(ctrl.SetupSignalHandler()); err != nil {
		os.Exit(1)
	}
}

func controllerCommand(certDir *string) *cobra.Command {
	// LeaderElectionReleaseOnCancel stays off. With it, a replica that missed its renewal can release its successor's Lease.
	o := ctrl.Options{Scheme: runtime.NewScheme(), LeaderElectionID: "fairlead-haproxy"}
	o.LeaderElectionNamespace = systemNamespace
	o.LeaseDuration, o.RenewDeadline = new(30*time.Second), new(25*time.Second) // A missed renewal ends the process.
	var resync time.Duration

	cmd := &cobra.Command{Use: "controller", Short: "Reconcile the HAProxyLoadBalancers of a hub", Args: cobra.NoArgs}
	flags := cmd.Flags()
	flags.AddGoFlagSet(flag.CommandLine) // controller-runtime registers --kubeconfig there.
	flags.BoolVar(&o.LeaderElection, "leader-elect", true, "use leader election")
	flags.StringVar(&o.Metrics.BindAddress, "metrics-address", "", "listen address for /metrics (default: disabled)")
	flags.StringVar(&o.HealthProbeBindAddress, "health-address", "", "listen address for /healthz (default: disabled)")
	flags.DurationVar(&resync, "resync-period", provider.DefaultResync, "interval between checks for drift, and between retries of rejected changes")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if resync < time.Second {
			return errors.New("--resync-period must be at least 1s")
		}
		options := channel.Options(*certDir)
		options.Resync = resync
		return runController(cmd.Context(), o, options)
	}
	return cmd
}

func runController(ctx context.Context, o ctrl.Options, options provider.Options) error {
	cfg, err := ctrl.GetConfig()
	if err != nil {
		return fmt.Errorf("--kubeconfig: %w", err)
	}
	if err := errors.Join(provider.AddToScheme(o.Scheme), api.AddToScheme(o.Scheme)); err != nil {
		return err
	}

	o.Metrics.BindAddress = cmp.Or(o.Metrics.BindAddress, "0") // controller-runtime would default to :8080.
	o.NewCache = provider.NewCache
	mgr, err := ctrl.NewManager(cfg, o)
	if err != nil {
		return fmt.Errorf("creating the controller manager: %w", err)
	}
	if err := errors.Join(provider.Setup(ctx, mgr, options), mgr.AddHealthzCheck("ping", healthz.Ping)); err != nil {
		return err
	}
	return mgr.Start(ctx)
}

func hostCommand(certDir *string) *cobra.Command {
	var o host.Options
	var listen, fallback string
	var addresses, allowedTargets []string

	cmd := &cobra.Command{Use: "host", Short: "Let the controller configure the local HAProxy", Args: cobra.NoArgs}
	flags := cmd.Flags()
	flags.StringVar(&listen, "listen-address", ":5557", "listen address for the controller's requests")
	flags.StringSliceVar(&addresses, "addresses", nil, "CIDRs that load balancers may listen on")
	flags.StringVar(&fallback, "fallback-addresses", "", "CIDR for load balancers that have no address; it must not overlap an AddressPool")
	flags.StringSliceVar(&allowedTargets, "allow-targets", nil, "CIDRs that can be targets although they are on this host or link-local")
	flags.StringVar(&o.Binary, "haproxy", "/usr/sbin/haproxy", "the haproxy program")
	flags.StringSliceVar(&o.Configs, "config", []string{"/etc/haproxy/haproxy.cfg"}, "files and directories that HAProxy loads before --dir")
	flags.StringVar(&o.Dir, "dir", "/etc/haproxy/fairlead.d", "directory for the load balancers' files, which HAProxy must load last")
	flags.StringVar(&o.MasterSocket, "master-socket", "/run/haproxy-master.sock", "path in HAProxy's option -S")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if len(addresses) == 0 && fallback == "" {
			return errors.New("set --addresses to the CIDRs that load balancers may listen on")
		}
		for _, text := range addresses {
			prefix, err := netip.ParsePrefix(text)
			if err != nil {
				return fmt.Errorf("--addresses: %w; use a CIDR such as 192.0.2.64/27", err)
			}
			o.Addresses = append(o.Addresses, prefix)
		}
		for _, text := range allowedTargets {
			prefix, err := netip.ParsePrefix(text)
			if err != nil {
				return fmt.Errorf("--allow-targets: %w; use a CIDR such as 192.0.2.10/32", err)
			}
			o.AllowedTargets = append(o.AllowedTargets, prefix)
		}
		if err := o.FallbackAddresses.UnmarshalText([]byte(fallback)); err != nil {
			return fmt.Errorf("--fallback-addresses: %w; use a CIDR such as 192.0.2.10/32", err)
		}
		if _, err := os.Stat(o.Dir); err != nil {
			return fmt.Errorf("--dir: %w; create the directory", err)
		}

		slog.Info("starting", "address", listen, "dir", o.Dir)
		return channel.Serve(cmd.Context(), listen, *certDir, host.New(o))
	}
	return cmd
}
