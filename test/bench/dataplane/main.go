// Command dataplane measures Fairlead's data planes on the local machine. It creates network
// namespaces for a client, the load balancers and two backends, and requires root, nft and haproxy.
// Everything runs on two CPUs, and measurements that are compared are interleaved.
//
// `make bench-dataplane` runs these parts:
//   - flows: the CPU time needed to forward one packet.
//   - traffic: HTTP performance, compared with HAProxy and handwritten nftables rules.
//   - kube-proxy: the same workloads, compared with kube-proxy and 1,000 Services. It needs `make kube kube-proxy`.
//   - changes: the time for a change to take effect with 10, 1,000 and 10,000 frontends.
//   - open: the cost of counting 50,000 open connections while a target drains.
//   - direct: the CPU time and the time for a change with direct forwarding, compared with masquerading.
//   - limits: the cost of the per-tenant connection limits. Alone, it takes two minutes.
//   - counters: the cost and accuracy of the traffic counters. It takes two minutes.
//   - handshakes: the cost of the passive health checks.
//
// These run only with -only:
//   - relay: the cost of the relay rules, for `make bench-failover`.
//   - breakdown: nftables with and without its traffic counters, compared with handwritten rules.
//   - connections: the first comparison of the part traffic, for `make bench-fleet`.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"golang.org/x/sys/unix"
)

type options struct {
	output         report.Format
	quick          bool
	profile        string
	only           string
	kubeProxy      string
	rounds         int
	samples        int
	sampleDuration time.Duration
	frontends      int
	repeats        int
	hold           int
	period         time.Duration
	flows          int
}

type bench struct {
	options
	cpus    []int
	traffic map[string]rounds
	changes []*changeCase
	results report.Report
}

func main() {
	if len(os.Args) == 3 && os.Args[1] == roleArg {
		if err := runHelper(os.Args[2]); err != nil {
			fatal(err)
		}
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var o options
	flag.Var(&o.output, "o", report.FormatUsage+"; JSON samples have durations in nanoseconds, memory in bytes and latencies in microseconds")
	flag.BoolVar(&o.quick, "quick", false, "make a trial run with fewer samples, to which most limits do not apply; explicitly set flags take precedence")
	flag.StringVar(&o.profile, "profile", "", "directory to write CPU profiles of Fairlead's data planes to")
	flag.StringVar(&o.only, "only", "flows,traffic,kube-proxy,changes,open,direct,limits,counters,handshakes", "comma-separated parts to run; the others are relay, breakdown and connections")
	flag.StringVar(&o.kubeProxy, "kube-proxy", "bin/kube-proxy", "path of the kube-proxy to compare with")
	flag.IntVar(&o.flows, "flows", 20, fmt.Sprintf("number of times to send %d batches of packets, or %d of connections, through each load balancer", batchesPerFlush, roundsPerFlowsFlag))
	flag.IntVar(&o.rounds, "rounds", 21, "number of rounds of the traffic measurement")
	flag.IntVar(&o.samples, "turns", 8, "number of traffic samples per load balancer and workload in each round")
	flag.DurationVar(&o.sampleDuration, "turn", 250*time.Millisecond, "duration of each traffic sample")
	flag.IntVar(&o.frontends, "frontends", 1000, "number of frontends configured in Fairlead's data planes; only one receives traffic")
	flag.IntVar(&o.repeats, "repeats", 20, "number of times to measure each configuration change")
	flag.IntVar(&o.hold, "hold", 50000, "number of connections to keep open while a target drains")
	flag.DurationVar(&o.period, "period", 30*time.Second, "how long to measure the CPU cost of counting open connections")
	flag.Parse()
	if o.quick {
		o.shorten()
	}
	if err := run(ctx, o); err != nil {
		fatal(err)
	}
}

// shorten implements -quick by using smaller values for the flags that the user did not set.
func (o *options) shorten() {
	for name, do := range map[string]func(){
		"only":    func() { o.only = "flows,traffic,changes,open,direct" },
		"flows":   func() { o.flows = 5 },
		"rounds":  func() { o.rounds = 3 },
		"turns":   func() { o.samples = 2 },
		"repeats": func() { o.repeats = 5 },
		"period":  func() { o.period = 10 * time.Second },
	} {
		if !report.IsAnyFlagSet(name) {
			do()
		}
	}
}

// part is a measurement that -only can select.
type part struct {
	name, description string
	do                func(context.Context) error
}

func (b *bench) parts() []part {
	return []part{
		{"flows", "measuring the CPU time per packet", b.measureFlows},
		{"traffic", fmt.Sprintf("measuring traffic in %d rounds of %d samples of %s", b.rounds, b.samples, b.sampleDuration), b.measureTraffic},
		{"kube-proxy", "comparing nftables with kube-proxy", b.measureKubeProxy},
		{"changes", fmt.Sprintf("measuring each configuration change %d times", b.repeats), b.measureChanges},
		{"open", fmt.Sprintf("measuring a drain with %d open connections", b.hold), b.measureOpen},
		{"direct", "comparing direct forwarding with masquerading", b.measureDirect},
		{"limits", "measuring the cost of the connection limits", b.measureLimits},
		{"counters", "measuring the cost and accuracy of the traffic counters", b.measureCounters},
		{"handshakes", "measuring the cost of the passive health checks", b.measureHandshakes},
		{"relay", "measuring the cost of the relay rules", b.measureRelay},
		{"breakdown", "comparing nftables with handwritten rules, with and without counters", b.measureBreakdown},
		{"connections", "comparing new connections through nftables with handwritten rules", b.measureConnections},
	}
}

func run(ctx context.Context, o options) (err error) {
	b := &bench{options: o, traffic: map[string]rounds{}}
	var names []string
	for _, p := range b.parts() {
		names = append(names, p.name)
	}
	only := strings.Split(o.only, ",")
	for _, name := range only {
		if !slices.Contains(names, name) {
			return fmt.Errorf("-only %q: must be one of %s", name, strings.Join(names, ", "))
		}
	}
	if o.rounds < 1 || o.repeats < 1 || o.samples < 1 || o.sampleDuration <= 0 || o.period <= 0 || o.frontends < 1 || o.flows < 1 {
		return fmt.Errorf("-rounds, -turns, -turn, -repeats, -period, -flows and -frontends must be positive")
	}
	b.results.Progress = os.Stderr
	b.results.IsTrial = o.quick || report.IsAnyFlagSet("flows", "rounds", "turns", "turn", "frontends", "repeats", "hold", "period")
	if b.cpus, err = pinToTwoCPUs(); err != nil {
		return err
	}
	began := time.Now()
	for _, part := range b.parts() {
		if !slices.Contains(only, part.name) {
			continue
		}
		logf("%6s %s", time.Since(began).Round(time.Second), part.description)
		if err := part.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", part.description, err)
		}
	}
	logf("%6s done", time.Since(began).Round(time.Second))

	b.evaluateTraffic()
	b.evaluateChanges()
	return errors.Join(b.print(os.Stdout), b.results.Err())
}

// pinToTwoCPUs restricts this process and its future children to the first two CPUs in its affinity
// mask, and returns those CPUs.
func pinToTwoCPUs() ([]int, error) {
	var allowed, two unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return nil, err
	}
	var cpus []int
	for cpu := 0; cpu < 1024 && len(cpus) < 2; cpu++ {
		if allowed.IsSet(cpu) {
			two.Set(cpu)
			cpus = append(cpus, cpu)
		}
	}
	// CPU affinity is per thread, so set it on all existing threads. New threads inherit it.
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return nil, err
	}
	for _, t := range threads {
		var id int
		if _, err := fmt.Sscan(t.Name(), &id); err != nil {
			return nil, err
		}
		if err := unix.SchedSetaffinity(id, &two); err != nil && err != unix.ESRCH {
			return nil, err
		}
	}
	return cpus, nil
}

// logf prints progress to standard error. Results go to standard output.
func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

func fatal(err error) {
	fmt.Fprintln(os.Stderr, "bench/dataplane:", err)
	os.Exit(1)
}
