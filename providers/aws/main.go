// Command fairlead-aws runs the controllers for AWSNetworkLoadBalancers, AWSELBClassicLoadBalancers
// and Route 53 records. It reads its own AWS credentials and default Region from the standard
// environment variables and files of the AWS SDK.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"time"

	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/providers/aws/elb"
	"fairlead.dev/fairlead/sdk/provider"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/runtime"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/healthz"
)

// systemNamespace holds the Lease for leader election, as config/rbac.yaml allows.
const systemNamespace = "fairlead-aws-system"

func main() {
	if err := run(ctrl.SetupSignalHandler()); err != nil {
		fmt.Fprintln(os.Stderr, "fairlead-aws:", err)
		os.Exit(1)
	}
}

// run parses the flags, and runs the AWS provider's controllers against the hub until ctx is done: those for
// Network and Classic Load Balancers, and the one for DNS records in Route 53.
func run(ctx context.Context) error {
	var c elb.Config
	// LeaderElectionReleaseOnCancel stays off. With it, a replica that missed its renewal can release its successor's Lease.
	o := ctrl.Options{Scheme: runtime.NewScheme(), LeaderElectionID: "fairlead-aws"}
	o.LeaderElectionNamespace = systemNamespace
	o.LeaseDuration, o.RenewDeadline = new(30*time.Second), new(25*time.Second) // A missed renewal ends the process.
	flag.BoolVar(&o.LeaderElection, "leader-elect", true, "use leader election")
	flag.StringVar(&o.Metrics.BindAddress, "metrics-address", "", "listen `address` for /metrics (default: disabled)")
	flag.StringVar(&o.HealthProbeBindAddress, "health-address", "", "listen `address` for /healthz (default: disabled)")
	flag.StringVar(&c.IdentityNamespace, "identity-namespace", "capa-system", "`namespace` of the Secrets that AWSClusterStaticIdentities refer to")
	flag.DurationVar(&c.Settle, "settle-period", elb.DefaultSettle, "minimum time between deregistering a target and reporting it as removed")
	flag.DurationVar(&c.Resync, "resync-period", provider.DefaultResync, "minimum interval between checks for drift, and between retries of rejected AWS calls")
	flag.Parse() // controller-runtime registers --kubeconfig.
	if flag.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q; see --help", flag.Arg(0))
	}
	if c.Settle < 0 || c.Resync < time.Second {
		return errors.New("--settle-period must not be negative, and --resync-period must be at least 1s")
	}
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	ctrl.SetLogger(logr.FromSlogHandler(log.Handler()))
	cfg, err := ctrl.GetConfig()
	if err != nil {
		return fmt.Errorf("--kubeconfig: %w", err)
	}
	if c.AWS, err = awsconfig.LoadDefaultConfig(ctx); err != nil {
		return fmt.Errorf("loading the AWS configuration: %w", err)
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
	c.Reader, c.Mapper = mgr.GetAPIReader(), mgr.GetRESTMapper()
	p := elb.New(c)
	if err := errors.Join(
		provider.Setup(ctx, mgr, p.Options(&api.AWSNetworkLoadBalancer{})),
		provider.Setup(ctx, mgr, p.Options(&api.AWSELBClassicLoadBalancer{})),
		setupDNS(mgr, log, c.AWS),
		mgr.AddHealthzCheck("ping", healthz.Ping),
	); err != nil {
		return err
	}
	return mgr.Start(ctx)
}
