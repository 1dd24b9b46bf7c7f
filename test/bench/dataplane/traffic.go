package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
)

// Names of the two baselines: direct connections without a load balancer, and HAProxy.
const (
	direct  = "direct"
	haproxy = "haproxy"
)

// variants lists the load balancers to compare, in measurement order. nftablesPlane and handwritten
// perform most alike, so they run back to back to keep background load from distorting the
// comparison.
var variants = []string{direct, haproxy, builtinPlane, nftablesPlane, handwritten}

// workload is a traffic pattern and the metric that is reported for it.
type workload struct {
	name, unit  string
	path        string
	reconnect   bool
	connections int // per thread
	value       func(loadResult) float64
}

// Names of the workloads.
const (
	newConnections    = "new connections"
	keepAliveRequests = "keep-alive requests"
	throughput        = "throughput"
)

var workloads = []workload{
	{newConnections, "/s", closePath, true, 32, perSecond},
	{keepAliveRequests, "/s", smallPath, false, 32, perSecond},
	{throughput, "MB/s", bigPath, false, 8, func(r loadResult) float64 { return float64(r.Bytes) / r.Seconds / 1e6 }},
}

func perSecond(r loadResult) float64 { return float64(r.Requests) / r.Seconds }

// roundResult summarizes one round of samples for one load balancer and workload. It uses medians
// so that a brief spike of background load does not distort the result.
type roundResult struct {
	Value float64 `json:"value"`
	// P50 and P99 are request latencies in microseconds, including the handshake of new connections.
	P50     int64  `json:"p50"`
	P99     int64  `json:"p99"`
	Failed  int    `json:"failed"`
	Failure string `json:"failure,omitempty"`
}

// rounds holds the repeated measurements of one workload, by load balancer name.
type rounds map[string][]roundResult

func (r rounds) values(variant string) []float64 {
	var out []float64
	for _, s := range r[variant] {
		out = append(out, s.Value)
	}
	return out
}

type traffic struct {
	*bench
	generator *helper
	targets   map[string][]netip.AddrPort
	planes    map[string]*helper
}

// measureTraffic sends the same workloads through each load balancer variant in interleaved rounds.
func (b *bench) measureTraffic(ctx context.Context) error {
	return b.withTraffic(ctx, variants, func(t *traffic) error {
		for round := 0; report.NeedsRound(round, b.rounds, b.trafficVerdicts()...); round++ {
			if err := t.runRound(ctx, round); err != nil {
				return err
			}
		}
		if b.profile != "" {
			return t.writeProfiles(ctx)
		}
		return nil
	})
}

// measureConnections repeats one comparison of measureTraffic, in a fraction of its time.
func (b *bench) measureConnections(ctx context.Context) error {
	return b.withTraffic(ctx, []string{nftablesPlane, handwritten}, func(t *traffic) error {
		bounds := nftablesBounds[newConnections]
		x, failed, err := t.compare(ctx, nftablesPlane, handwritten, workloads[0], b.rounds, bounds)
		if err != nil {
			return err
		}
		b.results.AddRatio("new connections: nftables relative to handwritten rules", x, bounds, "")
		b.results.Add("new connections: failed requests", "", float64(failed), report.None(), "")
		return nil
	})
}

// measureBreakdown shows how much of the difference from the handwritten rules is the cost of counting traffic.
func (b *bench) measureBreakdown(ctx context.Context) error {
	const uncounted = nftablesPlane + withoutCounters
	return b.withTraffic(ctx, []string{nftablesPlane, uncounted, handwritten}, func(t *traffic) error {
		failures := 0
		for _, m := range workloads {
			for _, name := range []string{nftablesPlane, uncounted} {
				x, failed, err := t.compare(ctx, name, handwritten, m, b.rounds, report.Bounds{})
				if err != nil {
					return err
				}
				failures += failed
				b.results.AddRatio(m.name+": "+name+" relative to handwritten rules", x, report.Bounds{}, "")
			}
		}
		b.results.Add("breakdown: failed requests", "", float64(failures), report.None(), "")
		return nil
	})
}

// withTraffic starts and warms up the named load balancers, and calls measure.
func (b *bench) withTraffic(ctx context.Context, names []string, measure func(*traffic) error) error {
	t := &traffic{bench: b, targets: map[string][]netip.AddrPort{}, planes: map[string]*helper{}}
	net, err := newNetwork()
	if err != nil {
		return err
	}
	defer net.Close()
	var stops []func()
	defer func() {
		for _, stop := range slices.Backward(stops) {
			stop()
		}
	}()
	addresses := targetAddresses(2)
	for i, h := range net.backends {
		s, err := h.start("server")
		if err != nil {
			return err
		}
		stops = append(stops, s.stop)
		p := serveParams{HTTP: []netip.AddrPort{netip.AddrPortFrom(addresses[i], httpPort)}, CPUs: b.cpus}
		if err := s.call(ctx, "serve", p, nil); err != nil {
			return err
		}
		t.targets[direct] = append(t.targets[direct], p.HTTP...)
	}
	if t.generator, err = net.client.start("generator"); err != nil {
		return err
	}
	stops = append(stops, t.generator.stop)
	for _, name := range names {
		lb, err := net.addBalancer(name)
		if err != nil {
			return err
		}
		if name != direct {
			t.targets[name] = []netip.AddrPort{netip.AddrPortFrom(lb.service, servicePort)}
		}
		stop, err := t.startVariant(ctx, net, lb, addresses)
		if err != nil {
			return fmt.Errorf("setting up %s: %w", name, err)
		}
		stops = append(stops, stop)
	}
	// Warm up every load balancer before measuring.
	for _, name := range names {
		for _, m := range workloads {
			if _, err := t.runLoad(ctx, name, m, b.sampleDuration); err != nil {
				return err
			}
		}
	}
	return measure(t)
}

// startVariant starts a load balancer on the host lb. The host's name determines which
// implementation is started.
func (t *traffic) startVariant(ctx context.Context, net *network, lb *balancer, addresses []netip.Addr) (stop func(), err error) {
	switch lb.Name() {
	case direct:
		return func() {}, net.routeDirect(lb)
	case handwritten:
		return func() {}, lb.nft(ctx, handwrittenRules(lb.service, addresses))
	case kubeProxyDefault, kubeProxyTuned:
		return func() {}, t.installKubeProxyRules(ctx, lb, addresses)
	case haproxy:
		return t.startHAProxy(ctx, lb, addresses)
	}
	p, err := lb.start("plane")
	if err != nil {
		return nil, err
	}
	t.planes[lb.Name()] = p
	s := configSpec{Frontends: t.frontends, Targets: addresses, Service: lb.service, TargetPort: httpPort, PreserveSourceIP: strings.HasPrefix(lb.Name(), nftablesPlane)}
	if strings.HasSuffix(lb.Name(), withMasquerading) {
		s.PreserveSourceIP = false
	}
	if strings.HasSuffix(lb.Name(), withQuota) {
		s.Limits.Connections = benchQuota
	}
	err = errors.Join(err, p.call(ctx, "new", planeParams{lb.Name(), s}, nil))
	if err == nil {
		err = p.call(ctx, "load", empty{}, nil)
	}
	if err == nil && strings.HasPrefix(lb.Name(), nftablesPlane) {
		err = lb.setSysctls(conntrackSysctls)
	}
	if err == nil && strings.HasSuffix(lb.Name(), withRelay) {
		err = lb.installRelay(t.frontends)
	}
	if err != nil {
		p.stop()
		return nil, err
	}
	return p.stop, nil
}

// handwrittenRules returns a minimal nftables ruleset that balances one service over two targets.
func handwrittenRules(service netip.Addr, targets []netip.Addr) string {
	return fmt.Sprintf(`table ip handmade {
	chain prerouting {
		type nat hook prerouting priority dstnat
		ip daddr %s tcp dport %d dnat to numgen inc mod 2 map { 0 : %s, 1 : %s } : %d
	}
}
`, service, servicePort, targets[0], targets[1], httpPort)
}

func (b *balancer) nft(ctx context.Context, rules string) error {
	cmd := exec.CommandContext(ctx, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(rules)
	var output strings.Builder
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := b.spawn(cmd); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, output.String())
	}
	return b.setSysctls(conntrackSysctls)
}

// startHAProxy starts HAProxy with a minimal TCP configuration and one thread per CPU.
func (t *traffic) startHAProxy(ctx context.Context, lb *balancer, targets []netip.Addr) (stop func(), err error) {
	var c strings.Builder
	fmt.Fprintf(&c, "global\n  maxconn 4000\n  nbthread %d\n", len(t.cpus))
	fmt.Fprintf(&c, "defaults\n  mode tcp\n  maxconn 4000\n  timeout connect 1s\n  timeout client 1m\n  timeout server 1m\n")
	fmt.Fprintf(&c, "listen service\n  bind %s:%d\n  balance roundrobin\n", lb.service, servicePort)
	for i, m := range targets {
		fmt.Fprintf(&c, "  server m%d %s:%d\n", i, m, httpPort)
	}
	cmd := exec.Command("haproxy", "-db", "-f", "/dev/stdin")
	cmd.Stdin, cmd.Stderr = strings.NewReader(c.String()), os.Stderr
	if err := lb.spawn(cmd); err != nil {
		return nil, err
	}
	stop = func() { cmd.Process.Kill(); cmd.Wait() }
	return stop, nil
}

// runLoad sends a workload through the named load balancer for the duration d.
func (t *traffic) runLoad(ctx context.Context, variant string, m workload, d time.Duration) (loadResult, error) {
	var r loadResult
	var err error
	p := loadParams{Targets: t.targets[variant], Path: m.path, Reconnect: m.reconnect, Connections: m.connections, Duration: d, CPUs: t.cpus}
	// Retry, because a proxy that has just started may not be listening yet.
	for deadline := time.Now().Add(progressTimeout); ; pause(10 * time.Millisecond) {
		if err = t.generator.call(ctx, "load", p, &r); err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			break
		}
	}
	if err != nil {
		return r, fmt.Errorf("%s through %s: %w", m.name, variant, err)
	}
	if r.Requests == 0 && m.path != bigPath {
		return r, fmt.Errorf("%s through %s: no request succeeded; first failure: %s", m.name, variant, r.Failure)
	}
	return r, nil
}

// runRound measures every load balancer several times. It varies their order between passes, so
// that changes in the host's speed favor none of them.
func (t *traffic) runRound(ctx context.Context, round int) error {
	for _, m := range workloads {
		samples := map[string][]loadResult{}
		for pass := range t.samples {
			order := slices.Clone(variants)
			if n := len(order); (round+pass/2)%2 == 1 {
				order[n-1], order[n-2] = order[n-2], order[n-1]
			}
			if pass%2 == 1 {
				slices.Reverse(order)
			}
			for _, variant := range order {
				r, err := t.runLoad(ctx, variant, m, t.sampleDuration)
				if err != nil {
					return err
				}
				samples[variant] = append(samples[variant], r)
			}
		}
		line := fmt.Sprintf("round %2d %-20s", round+1, m.name)
		for _, variant := range variants {
			s := summarize(m, samples[variant])
			if t.traffic[m.name] == nil {
				t.traffic[m.name] = rounds{}
			}
			t.traffic[m.name][variant] = append(t.traffic[m.name][variant], s)
			line += fmt.Sprintf("  %s %.0f", variant, s.Value)
			if s.Failed > 0 {
				line += fmt.Sprintf(" (%d failed: %s)", s.Failed, s.Failure)
			}
		}
		logf("%s %s", line, m.unit)
	}
	return nil
}

func summarize(m workload, samples []loadResult) roundResult {
	var s roundResult
	var values []float64
	var p50, p99 []time.Duration
	for _, r := range samples {
		values, p50, p99 = append(values, m.value(r)), append(p50, r.P50), append(p99, r.P99)
		s.Failed += r.Failed
		if s.Failure == "" {
			s.Failure = r.Failure
		}
	}
	s.Value = stats.IntervalOf(values).Median
	s.P50, s.P99 = stats.Median(p50).Microseconds(), stats.Median(p99).Microseconds()
	return s
}

// writeProfiles writes a CPU profile of each Fairlead data plane under each workload.
func (t *traffic) writeProfiles(ctx context.Context) error {
	if err := os.MkdirAll(t.profile, 0o755); err != nil {
		return err
	}
	dir, err := filepath.Abs(t.profile)
	if err != nil {
		return err
	}
	for name, p := range t.planes {
		for _, m := range workloads {
			file := filepath.Join(dir, name+"-"+strings.ReplaceAll(m.name, " ", "-")+".pprof")
			if err := p.call(ctx, "profile", file, nil); err != nil {
				return err
			}
			if _, err := t.runLoad(ctx, name, m, 3*time.Second); err != nil {
				return err
			}
			if err := p.call(ctx, "profiled", empty{}, nil); err != nil {
				return err
			}
			logf("wrote %s", file)
		}
	}
	return nil
}
