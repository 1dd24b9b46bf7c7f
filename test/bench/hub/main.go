// Command hub measures Fairlead's control plane on the local machine, using real API servers, two
// proxies and one tenant with three nodes. Run it with `make bench` or `make bench-fleet`.
//
// Latencies are reported next to a baseline from the same run: the time that the API server needs
// to create Services that Fairlead ignores. This makes results comparable across machines and under
// background load.
//
// With -scale, it fills the hub with hollow tenants (simulated tenants without a cluster) and
// measures the cost of adding a Service, idle resource usage and proxy restarts.
//
// With -fleet, it grows the hub to 1,000 hollow tenants in 10 proxy pools, extrapolates from three
// sizes, and restarts the hub's API server.
//
// With -nodes, it compares the default installation on 100 nodes with that on 3.
//
// With -bindings, it measures the hub's CPU time for Leases and ClusterRoleBindings with 1,000 tenants.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	"k8s.io/klog/v2"
)

// Default values of the -parts flag.
const (
	unprivilegedParts = "bursts,single,node"
	parts             = unprivilegedParts + ",death"
	scaleParts        = "more,rest,restarts,nodes,flood"
	// scalePart names the measurement that -scale runs in place of all others.
	scalePart = "scale"
)

type options struct {
	output   report.Format
	profile  string
	kube     string
	parts    string
	burst    int
	inPlace  int
	singles  int
	scale    bool
	fleet    bool
	bindings bool
	quick    bool
	results  string
	pools    int
	// The number of simulated tenants, and the total number of their LoadBalancers.
	tenants, loadBalancers int
	idlePeriod             time.Duration
	growFor                time.Duration
}

// seatsPerProcessor sets the concurrency limit of the hub's API server, per CPU. Admitted requests
// compete for CPU, so API Priority and Fairness isolates tenants only if the limit is low.
const seatsPerProcessor = 11

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	klog.SetLogger(logr.Discard()) // The informers of simulated tenants log every outage.
	o := options{}
	flag.Var(&o.output, "o", report.FormatUsage)
	flag.StringVar(&o.profile, "profile", "", "directory to write CPU and heap profiles of Fairlead and the API servers to; omit restarts from -parts when profiling")
	flag.StringVar(&o.kube, "kube", "", "path of the kube binary (default: $FAIRLEAD_KUBE, else bin/kube)")
	flag.StringVar(&o.parts, "parts", "", "comma-separated measurements to run; death (node failure) requires root and nft (default "+parts+", or "+scaleParts+" with -scale)")
	flag.IntVar(&o.burst, "burst", 300, "number of Services to create in each burst")
	flag.IntVar(&o.inPlace, "in-place", 1000, "number of Services to create before measuring a new Service or a Node update")
	flag.IntVar(&o.singles, "singles", 50, "number of times to measure the creation of a single Service")
	flag.BoolVar(&o.scale, "scale", false, "measure a hub with many simulated tenants instead of one tenant")
	flag.IntVar(&o.tenants, "tenants", 50, "number of simulated tenants with -scale or -fleet")
	flag.IntVar(&o.loadBalancers, "load-balancers", 10000, "total number of LoadBalancers with -scale or -fleet")
	flag.DurationVar(&o.idlePeriod, "rest", 2*time.Minute, "how long to measure idle resource usage with -scale or -fleet")
	flag.BoolVar(&o.fleet, "fleet", false, "measure a fleet with several proxy pools; changes the defaults to 1000 tenants and 20000 LoadBalancers")
	flag.IntVar(&o.pools, "pools", 10, "number of proxy pools with -fleet")
	flag.DurationVar(&o.growFor, "grow-for", 0, "with -fleet, stop filling the other pools this long after the start, and measure the size reached (default: no limit)")
	flag.BoolVar(&o.quick, "quick", false, "with -fleet, make a trial run with a small fleet and few samples, to which most limits do not apply")
	flag.StringVar(&o.results, "results", "", "file to write all results to, as JSON")
	flag.BoolVar(&o.bindings, "bindings", false, "only measure what Leases and ClusterRoleBindings cost the hub, by default with 1000 tenants")
	nodes := flag.Bool("nodes", false, "only compare the default installation on 100 nodes with that on 3; requires root and nft")
	isClient := flag.Bool("client", false, "run as the client process that -fleet starts")
	isResponder := flag.Bool("responder", false, "run as the process that answers for simulated nodes")
	flag.Parse()
	if o.fleet || o.bindings {
		o.setFleetDefaults()
		flag.Parse() // Explicit flags take precedence.
	}

	measure := run
	if *nodes {
		measure = measureHubNodes
	}
	if *isClient {
		measure = runClient
	}
	if *isResponder {
		measure = runResponder
	}
	if err := measure(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "bench/hub:", err)
		os.Exit(1)
	}
}

func (o *options) setFleetDefaults() {
	o.parts = unprivilegedParts
	o.tenants = 1000
	o.loadBalancers = 20000
	if o.quick {
		o.tenants = 60
		o.pools = 3
		o.loadBalancers = 1000
		o.idlePeriod = 10 * time.Second
	}
}

// isTrial reports whether the flags change the conditions for which the limits were set.
func (o *options) isTrial() bool {
	return (o.fleet || o.bindings) && o.quick ||
		report.IsAnyFlagSet("burst", "in-place", "singles", "tenants", "load-balancers", "pools", "rest", "profile")
}

func (o *options) fleetOptions(binary, dir string) fleet.Options {
	options := fleet.Options{
		Binary:     binary,
		KubeBinary: o.kube,
		Dir:        dir,
		Tenants:    1,
		Traffic:    o.scale || o.fleet,
		Fairness:   true,
		Seats:      seatsPerProcessor * runtime.NumCPU(),
		Audit:      !o.bindings,
		Profiles:   o.profile != "",
		Logf:       logf,
	}
	if o.fleet || o.bindings {
		options.Seats = 0 // Keep the defaults of Kubernetes. The low limit leaves all tenants two requests at a time.
		// Trade memory for CPU time in Kubernetes, which shares this machine with the whole fleet.
		options.HubEnv = []string{"GOGC=400", "GOMEMLIMIT=8GiB"}
	}
	return options
}

func run(ctx context.Context, o options) (err error) {
	if o.tenants < 1 || o.tenants > maxTenants || o.loadBalancers < o.tenants {
		return fmt.Errorf("-tenants %d, -load-balancers %d: need 1 to %d tenants and at least one LoadBalancer per tenant", o.tenants, o.loadBalancers, maxTenants)
	}
	if o.fleet && (o.pools < 2 || o.pools > min(o.tenants, fleet.MaxPools) || o.loadBalancers < 3*o.tenants) {
		return fmt.Errorf("-fleet needs 2 to %d pools, a tenant for each pool, and 3 LoadBalancers for each tenant", fleet.MaxPools)
	}
	if o.parts == "" && o.scale {
		o.parts = scaleParts
	} else if o.parts == "" {
		o.parts = parts
		if os.Geteuid() != 0 {
			logf("not running as root: omitting the node failure measurement (-parts death)")
			o.parts = unprivilegedParts
		}
	}
	if !o.scale && slices.Contains(strings.Split(o.parts, ","), "death") {
		if err := checkFailoverPrerequisites(); err != nil {
			return fmt.Errorf("measuring a node failure requires root, nft and nsenter (omit it with -parts): %w", err)
		}
	}
	dir, err := os.MkdirTemp("", "fairlead-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	self := filepath.Join(dir, "fairlead")
	root, err := testkit.ModuleRoot()
	if err != nil {
		return err
	}
	build := exec.CommandContext(ctx, "go", "build", "-tags", "grpcnotrace", "-o", self, "./cmd/fairlead")
	build.Dir, build.Stderr = root, os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("building fairlead: %w", err)
	}
	f, err := fleet.Start(ctx, o.fleetOptions(self, filepath.Join(dir, "fleet")))
	defer func() {
		if stopErr := f.Stop(); stopErr != nil && err == nil {
			err = stopErr
		}
	}()
	if err != nil {
		return err
	}
	if err := f.LiftQuota(ctx, f.Tenants[0].Name()); err != nil {
		return err
	}
	b, err := newBench(ctx, f, o)
	if err != nil {
		return err
	}
	defer b.close()

	measure := b.measureParts
	if o.fleet {
		measure = b.measureFleet
	}
	if o.bindings {
		measure = b.measureBindings
	}
	err = measure(ctx)
	if crashes := f.TakeCrashes(); len(crashes) > 0 {
		b.failures = append(b.failures, fmt.Errorf("processes exited unexpectedly: %v", crashes))
	}
	return errors.Join(err, b.results.Print(os.Stdout, o.output, b.samples), b.saveResults(), b.results.Err(), errors.Join(b.failures...))
}

// measureParts runs the measurements that -parts and -scale select.
func (b *bench) measureParts(ctx context.Context) error {
	o := b.options
	for _, part := range []struct {
		names       string
		description string
		do          func(context.Context) error
	}{
		{"bursts", fmt.Sprintf("measuring bursts of %d Services", o.burst), b.measureBursts},
		{"single,node", fmt.Sprintf("creating Services until there are %d", o.inPlace), b.fill},
		{"single", fmt.Sprintf("measuring the creation of a single Service %d times", o.singles), b.measureSingles},
		{"node", "measuring a node update", b.measureNode},
		{"death", "measuring a node failure with each data plane", b.measureFailovers},
		{scalePart, fmt.Sprintf("measuring %d simulated tenants with %d LoadBalancers", o.tenants, o.loadBalancers), b.measureScale},
	} {
		if o.scale != (part.names == scalePart) || !slices.ContainsFunc(strings.Split(part.names, ","), b.isSelected) {
			continue
		}
		b.progress("%s", part.description)
		if err := part.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", part.description, err)
		}
		b.saveProgress()
	}
	return nil
}

// isSelected reports whether the flags select the named part of the benchmark.
func (b *bench) isSelected(part string) bool {
	if b.options.scale && part == scalePart {
		return true
	}
	return slices.Contains(strings.Split(b.options.parts, ","), part)
}

// logf prints progress to standard error. Results go to standard output.
func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
