// Command failover measures how long a failover interrupts new connections, beside keepalived and MetalLB,
// and how many open connections planned events lose. It needs root. Run it with
// `make bench-failover`.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	"github.com/go-logr/logr"
	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const (
	held          = 500
	addresses     = 1000
	defaultRounds = 5

	allParts = "gaps,metallb,faults,router,pauses,planned,bgp,direct,hub,lossy-hub,agent,tunnel,envoy,warning,blackhole,flood,quiet,cpu," +
		"api-servers,cold-start,takeover"
)

type bench struct {
	*lan.Lab
	ctx      context.Context
	rounds   int
	saturate time.Duration
	quietFor time.Duration
	results  report.Report
	// exposed is the number in the name of the next LoadBalancer.
	exposed int
}

// failure carries an error from must to run.
type failure struct{ error }

func must(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func value[T any](v T, err error) T {
	must(err)
	return v
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctrllog.SetLogger(logr.Discard()) // Without a logger, controller-runtime prints a stack trace.
	b := &bench{ctx: ctx}
	flag.IntVar(&b.rounds, "rounds", defaultRounds, "number of failovers per row; with fewer than the default, the limits of gaps do not apply")
	flag.DurationVar(&b.saturate, "saturate", 10*time.Minute, "duration of the part cpu")
	flag.DurationVar(&b.quietFor, "quiet-for", 10*time.Minute, "duration of the part quiet")
	parts := flag.String("parts", allParts, "comma-separated parts to run; keepalived runs only the first comparison of gaps")
	var output report.Format
	flag.Var(&output, "o", report.FormatUsage)
	flag.Parse()
	b.results = report.Report{IsTrial: b.rounds < defaultRounds, Progress: os.Stderr}

	runErr := b.run(strings.Split(*parts, ","))
	if err := errors.Join(runErr, b.results.Print(os.Stdout, output, nil), b.results.Err()); err != nil {
		fmt.Fprintln(os.Stderr, "bench/failover:", err)
		os.Exit(1)
	}
}

func (b *bench) run(parts []string) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			err = p.error
		default:
			panic(p)
		}
	}()

	three := lan.Options{Dataplane: "nftables", Proxies: 3}
	twoWithEnvoy := lan.Options{Dataplane: "nftables", Proxies: 2, Envoy: true}
	for _, name := range parts {
		part, ok := map[string]struct {
			run func()
			lab lan.Options
		}{
			"gaps":       {b.gaps, three},
			"keepalived": {func() { b.besideKeepalived() }, three},
			"metallb":    {b.besideMetalLB, three},
			"router":     {b.routerLost, three},
			"lossy-hub":  {b.lossyHub, three},
			"agent":      {b.agentLost, twoWithEnvoy},
			"faults":     {b.faults, three},
			"pauses":     {b.pauses, three},
			"planned":    {b.planned, three},
			"bgp":        {b.bgp, three},
			"direct":     {b.direct, three},
			"cpu":        {b.cpu, three},
			"hub":        {b.hubLost, three},
			"tunnel":     {b.tunnelLost, lan.TunnelOptions()},
			"envoy":      {b.envoyKilled, lan.Options{Dataplane: "nftables", Proxies: 2, Envoy: true, Cloud: true}},
			"warning":    {b.warning, twoWithEnvoy},
			"blackhole":  {b.blackhole, twoWithEnvoy},
			"flood":      {b.flood, twoWithEnvoy},
			"quiet":      {b.quiet, twoWithEnvoy},

			"api-servers": {b.apiServers, three},
			"cold-start":  {b.coldStart, three},
			"takeover":    {b.takeover, three},
		}[name]
		if !ok {
			return fmt.Errorf("unknown part %q", name)
		}
		func() {
			dir := value(os.MkdirTemp("", "bench-failover"))
			defer os.RemoveAll(dir)
			b.Lab = value(lan.Start(b.ctx, dir, part.lab))
			defer b.Close()
			part.run()
		}()
	}
	return nil
}

// measure opens 100 connections per second on each route during event, and holds others open.
func (b *bench) measure(routes []traffic.Route, held int, event func()) []traffic.Report {
	g := traffic.NewGenerator()
	defer g.Stop()
	for _, r := range routes {
		g.Add(b.ctx, traffic.Service{Name: r.Name, Routes: []traffic.Route{r}, Rate: 100, Held: held / len(routes)})
	}
	return value(g.Measure(b.ctx, func(context.Context) error {
		event()
		return nil
	}))
}

// unplug disconnects a host. It returns the longest time without a response on each route.
func (b *bench) unplug(p *lan.Proxy, routes []traffic.Route) (gaps []time.Duration) {
	for _, r := range b.measure(routes, 0, func() {
		time.Sleep(rand.N(time.Second)) // Vary the position within the heartbeat interval.
		b.Switch.Down(p.Port)
	}) {
		gaps = append(gaps, r.LongestGap)
	}

	b.Switch.Up(p.Port)
	b.forgetSetbacks(p)
	return gaps
}

// forgetSetbacks restarts a proxy. After repeated faults, it would wait for minutes before it takes its addresses back.
func (b *bench) forgetSetbacks(p *lan.Proxy) { must(p.Restart(b.ctx)) }

// medianSeconds returns the upper median.
func medianSeconds(gaps []time.Duration) float64 {
	return slices.Sorted(slices.Values(gaps))[len(gaps)/2].Seconds()
}

func describeGaps(gaps []time.Duration) string {
	return fmt.Sprintf("median %.2f s (%.2f to %.2f in %d rounds)",
		medianSeconds(gaps), slices.Min(gaps).Seconds(), slices.Max(gaps).Seconds(), len(gaps))
}

// addGapRatio adds a row with the ratio of two median gaps.
func (b *bench) addGapRatio(name string, gaps, baseline []time.Duration, bounds report.Bounds) {
	b.results.Add(name, "", medianSeconds(gaps)/medianSeconds(baseline), bounds, describeGaps(gaps))
}

// ownedBy exposes further LoadBalancers until n have addresses that belong to p.
func (b *bench) ownedBy(p *lan.Proxy, n int) (routes []traffic.Route) {
	var names []string
	for _, proxy := range b.Proxies {
		names = append(names, proxy.Name())
	}

	for len(routes) < n {
		r := value(b.Expose(b.ctx, b.Router, fmt.Sprint("web-", b.exposed), "className: layer2"))[0]
		b.exposed++
		if lb.Owner(r.Address.Addr(), names) == p.Name() {
			routes = append(routes, r)
		}
	}
	return routes
}

func (b *bench) waitForOwner(r traffic.Route, p *lan.Proxy) {
	value(b.Owner(b.ctx, r.Address.Addr(), func(o *lan.Proxy) bool { return o == p }))
}

// keepalived starts VRRP for a new address on the first two hosts. The first is the master.
func (b *bench) keepalived(id int, advert string) traffic.Route {
	name := fmt.Sprint("vrrp-", id)
	must(b.Apply(b.ctx, lan.LoadBalancer(name, "className: manual")))
	r := value(b.Routes(b.ctx, b.Router, name))[0]
	for i, p := range b.Proxies[:2] {
		base := filepath.Join(b.Dir, name+p.Name())
		must(os.WriteFile(base+".conf", fmt.Appendf(nil,
			"global_defs {\nvrrp_version 3\n}\nvrrp_instance v {\ninterface lan0\nvirtual_router_id %d\npriority %d\nadvert_int %s\nvirtual_ipaddress {\n%s\n}\n}\n",
			id, 150-50*i, advert, r.Name), 0o600))
		value(b.Run(p.Host, name+p.Name(), "/usr/sbin/keepalived", "-nlP", "-f", base+".conf", "-p", base+".pid", "-r", base+".vrrp.pid"))
	}
	return r
}

// besideKeepalived unplugs a host that has Fairlead's and keepalived's addresses, so each round measures all.
// It returns Fairlead's route and gaps.
func (b *bench) besideKeepalived() ([]traffic.Route, []time.Duration) {
	p := b.Proxies[0]
	routes := append(b.ownedBy(p, 1), b.keepalived(1, "1"), b.keepalived(2, "0.1"))
	var own, standard, fast []time.Duration
	for range b.rounds {
		for _, r := range routes {
			b.waitForOwner(r, p)
		}
		gaps := b.unplug(p, routes)
		own, standard, fast = append(own, gaps[0]), append(standard, gaps[1]), append(fast, gaps[2])
	}
	b.results.Note("link lost: gap of keepalived at 1 s (default)", "s", medianSeconds(standard), describeGaps(standard))
	b.results.Note("link lost: gap of keepalived at 100 ms (tuned)", "s", medianSeconds(fast), describeGaps(fast))
	b.addGapRatio("link lost: gap of Fairlead, relative to keepalived's default", own, standard, linkLostBounds)
	return routes[:1], own
}

func (b *bench) gaps() {
	p := b.Proxies[0]
	routes, own := b.besideKeepalived()
	var hubDown, many []time.Duration

	// A proxy that restarts while its peers still count on the hub leaves its addresses to them.
	b.waitForOwner(routes[0], p)
	must(b.Hub.StopAPIServer(b.ctx))
	time.Sleep(verdict.LeaseDuration)
	for range b.rounds {
		b.waitForOwner(routes[0], p)
		hubDown = append(hubDown, b.unplug(p, routes)[0])
	}
	b.addGapRatio("link lost: gap without the hub, relative to that with it", hubDown, own, hubDownBounds)
	must(b.Hub.StartAPIServer(b.ctx))

	var g errgroup.Group
	g.SetLimit(8)
	for i := range addresses {
		g.Go(func() error { return b.Apply(b.ctx, lan.LoadBalancer(fmt.Sprint("web-", i), "className: layer2")) })
	}
	must(g.Wait())
	must(lan.WaitForResponses(b.ctx, value(b.Routes(b.ctx, b.Router, fmt.Sprint("web-", addresses-1)))))
	b.exposed = addresses / 2
	routes = b.ownedBy(p, 4)
	for range b.rounds {
		b.waitForOwner(routes[0], p)
		many = append(many, slices.Max(b.unplug(p, routes)))
	}
	name := fmt.Sprintf("link lost: gap with %d addresses (worst of %d), relative to one address", addresses, len(routes))
	b.addGapRatio(name, many, own, manyAddressesBounds)
}

// addLosses runs event and adds a row with the open connections that it loses.
func (b *bench) addLosses(name string, bounds report.Bounds, routes []traffic.Route, event func()) {
	var lost, failed, sent int
	for _, r := range b.measure(routes, held, event) {
		lost, failed, sent = lost+len(r.Lost), failed+r.Failed, sent+r.Sent
		if bounds == report.None() && len(r.Lost)+r.Failed > 0 {
			fmt.Fprintln(os.Stderr, r.String(), r.Lost)
		}
	}

	b.results.AddFailures(name+": lost connections", lost, held, bounds, fmt.Sprintf("%d of %d new ones failed", failed, sent))
}

func (b *bench) drainAndReturn(p *lan.Proxy) func() {
	return func() {
		must(b.Drain(b.ctx, p, true))
		time.Sleep(3 * time.Second)
		must(b.Drain(b.ctx, p, false))
	}
}

func restart(p *testkit.Process, pause time.Duration) func() {
	return func() {
		must(p.Kill())
		time.Sleep(pause)
		must(p.Start())
		time.Sleep(2 * time.Second)
	}
}

func (b *bench) disableRelay() {
	pool := &v1alpha1.ProxyPool{}
	pool.Name = "edge"
	must(b.API.Patch(b.ctx, pool, client.RawPatch(types.MergePatchType, []byte(`{"spec":{"relay":false}}`))))
	time.Sleep(2 * time.Second)
}

func (b *bench) planned() {
	p := b.Proxies[0]
	routes := b.ownedBy(p, 1)
	b.addLosses("drain and return", report.None(), routes, b.drainAndReturn(p))
	b.addLosses("process killed, back after 1 s", report.None(), routes, restart(p.Process, time.Second))
	b.addLosses("process killed, back after 5 s", report.None(), routes, restart(p.Process, 5*time.Second))
	b.Switch.Down(p.Port)
	must(lan.WaitForResponses(b.ctx, routes))
	b.addLosses("host returns", report.None(), routes, func() {
		b.Switch.Up(p.Port)
		b.waitForOwner(routes[0], p)
	})
	must(b.Apply(b.ctx, `{kind: ProxyPool, metadata: {name: edge}, spec: {}}`))
	b.disableRelay()
	b.addLosses("control: drain without the relay", report.Control(1), routes, b.drainAndReturn(p))
}

func (b *bench) bgp() {
	p := b.Proxies[0]
	must(b.StartBIRD(b.ctx, lan.BGPPassword, false))
	routes := value(b.Expose(b.ctx, b.Remote, "web", "className: bgp, "+lan.DualStack))
	must(b.WaitForPaths(b.ctx, 6))
	b.addLosses("BGP withdrawal and return", report.None(), routes, b.drainAndReturn(p))
	b.addLosses("BGP graceful restart", report.None(), routes, restart(p.Process, time.Second))
	b.disableRelay()
	b.addLosses("control: BGP withdrawal without the relay", report.Control(1), routes, b.drainAndReturn(p))
}

func (b *bench) cpu() {
	routes := value(b.Expose(b.ctx, b.Router, "web", "className: layer2, "+lan.DualStack))
	moves := func() (lines []string) {
		for _, p := range b.Proxies {
			for line := range strings.Lines(string(value(os.ReadFile(p.Command().Log)))) {
				if strings.Contains(line, "announcing proxies changed") {
					lines = append(lines, p.Command().Name+": "+line)
				}
			}
		}
		return lines
	}
	before := moves()
	for i := range 4 * runtime.NumCPU() {
		value(b.Run(nil, fmt.Sprint("load-", i), "/bin/sh", "-c", "while :; do :; done"))
	}
	b.addLosses(fmt.Sprintf("all cores saturated for %s", b.saturate), report.None(), routes, func() { backoff.Sleep(b.ctx, b.saturate) })
	during := slices.DeleteFunc(moves(), func(line string) bool { return slices.Contains(before, line) })
	fmt.Fprint(os.Stderr, strings.Join(during, ""))
	b.results.Note("changes of the announcing proxies during saturation", "", float64(len(during)), "")
}
