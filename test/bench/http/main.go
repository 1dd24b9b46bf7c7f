// Command http measures Ingresses and Gateways: requests per second beside a handwritten Envoy
// configuration, the time until a new Ingress answers beside Contour, failed requests during changes,
// status writes, memory, and the isolation of tenants. It needs root. Run it with `make bench-http`.
//
// The API servers, Fairlead, Envoy and Contour are real. Nodes and Pods are simulated, and all
// traffic uses the loopback interface of a new network namespace.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// isolatedEnv is set once the program runs in its own network namespace.
const isolatedEnv = "FAIRLEAD_BENCH_ISOLATED"

const defaultRounds = 15

type bench struct {
	ctx context.Context
	// checkout has the fairlead binary and Envoy's bootstrap. previous is another one to compare it with.
	checkout, previous string
	// dir keeps the logs if it is set.
	dir                             string
	rounds, routes, hosts, requests int
	// attached is the number of HTTPRoutes.
	attached      int
	loadBalancers int
	results       report.Report

	// These fields belong to the current part.
	*fleet.Fleet
	tenant    *fleet.Tenant
	envoy     *testkit.Process
	processes []*testkit.Process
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
	if os.Getenv(isolatedEnv) == "" {
		os.Exit(isolate())
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	b := &bench{ctx: ctx, checkout: value(testkit.ModuleRoot()), rounds: defaultRounds, routes: 3000, hosts: 5000, requests: 10_000, attached: 1000}
	b.loadBalancers = 10_000
	parts := flag.String("parts", "throughput,tls,cost,instructions,idle,balancing,metrics,authentication,accuracy,top,changes,scale,pods,gateway,"+isolationParts,
		"comma-separated parts to run; the others are https and httproute")
	isolation := flag.Bool("isolation", false, "run only the parts that measure the isolation of tenants: "+isolationParts)
	quick := flag.Bool("quick", false, "make a trial run with a tenth of the routes and requests and fewer rounds, to which most limits do not apply")
	flag.IntVar(&b.rounds, "rounds", b.rounds, "number of interleaved rounds for each ratio; an undecided one gets up to four times as many")
	flag.IntVar(&b.hosts, "hosts", b.hosts, "number of hosts for the parts scale, https and httproute")
	var output report.Format
	flag.Var(&output, "o", report.FormatUsage)
	flag.StringVar(&b.dir, "dir", "", "new directory in which to keep the logs, and profiles of the proxy")
	flag.StringVar(&b.previous, "previous", "",
		"a checkout in which 'make build' has run, which replaces the older commit in the parts cost, idle, https and httproute")
	flag.Parse()
	if *isolation {
		*parts = isolationParts
	}
	if *quick {
		b.loadBalancers /= 10
		b.rounds, b.routes, b.hosts, b.requests, b.attached = 6, b.routes/10, b.hosts/10, b.requests/10, b.attached/10
	}
	b.results = report.Report{IsTrial: *quick || b.rounds < defaultRounds || report.IsAnyFlagSet("hosts"), Progress: os.Stderr}

	runErr := b.run(strings.Split(*parts, ","))
	if err := errors.Join(runErr, b.results.Print(os.Stdout, output, nil), b.results.Err()); err != nil {
		fmt.Fprintln(os.Stderr, "bench/http:", err)
		os.Exit(1)
	}
}

// isolate runs this program again in new network and mount namespaces, and returns its exit status.
func isolate() int {
	signal.Notify(make(chan os.Signal, 1), os.Interrupt) // The child gets Ctrl-C too, and cleans up.
	c := exec.Command("/proc/self/exe", os.Args[1:]...)
	c.Env, c.Stdout, c.Stderr = append(os.Environ(), isolatedEnv+"=1"), os.Stdout, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGTERM}
	if err := c.Run(); c.ProcessState == nil {
		fmt.Fprintf(os.Stderr, "bench/http: failed to create a network namespace: %v; run as root\n", err)
		return 1
	}
	return c.ProcessState.ExitCode()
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
	b.output("ip", "link", "set", "lo", "up")
	b.output("ip", "address", "add", contourNodes+"0/24", "dev", "lo")
	for _, name := range parts {
		part := map[string]func(){
			"throughput":     b.throughput,
			"authentication": b.authentication,
			"tls":            b.tls,
			"metrics":        b.metrics,
			"cost":           b.cost,
			"instructions":   b.instructions,
			"balancing":      b.balancing,
			"idle":           b.idle,
			"accuracy":       b.accuracy,
			"top":            b.top,
			"changes":        b.changes,
			"scale":          b.scale,
			"pods":           b.podReplacement,
			"gateway":        b.gateway,
			"https":          b.https,
			"httproute":      b.httpRoute,
			"noisy":          b.noisy,
			"buffers":        b.buffers,
			"checks":         b.checks,
		}[name]
		if part == nil {
			return fmt.Errorf("unknown part %q", name)
		}
		progress("part %s", name)
		func() {
			defer b.stop()
			part()
		}()
	}
	return nil
}

func progress(format string, args ...any) {
	fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
