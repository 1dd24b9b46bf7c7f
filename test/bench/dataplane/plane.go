package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables"
	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"
)

// Names of Fairlead's data planes and of the baseline with handwritten nftables rules.
const (
	nftablesPlane = nftables.Name
	builtinPlane  = builtin.Name
	handwritten   = "handwritten"
)

// newDataplane creates the named data plane in the same way as the proxy.
func newDataplane(name string) (dataplane.Dataplane, error) {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	metrics := prometheus.NewRegistry()
	name = strings.TrimSuffix(name, withMasquerading)
	name, disable := strings.CutSuffix(strings.TrimSuffix(strings.TrimSuffix(name, withRelay), withQuota), withoutLimits)
	name, uncounted := strings.CutSuffix(name, withoutCounters)
	name, sampled := strings.CutSuffix(name, withHandshakes)
	name, unsampled := strings.CutSuffix(name, withoutHandshakes)
	switch name {
	case nftablesPlane:
		return nftables.New(nftables.Options{
			Logger:            log,
			Registerer:        metrics,
			DisableLimits:     disable,
			DisableCounters:   uncounted,
			DisableHandshakes: unsampled,
		})
	case builtinPlane:
		o := builtin.Options{Logger: log, Registerer: metrics, DisableLimits: disable, DisableCounters: uncounted}
		if sampled || unsampled {
			o.Ports = hostports.New(hostports.Options{Proxy: "bench", Logger: log, DisableHandshakes: unsampled})
		}
		return builtin.New(o), nil
	}
	return nil, fmt.Errorf("unknown data plane: %s", name)
}

type planeParams struct {
	Name string
	Spec configSpec
}

type changeParams struct {
	Kind change
	// Target is the target that starts or stops draining.
	Target netip.Addr
}

type change string

const (
	targetDrained   change = "target drained"
	targetRestored  change = "target restored"
	frontendAdded   change = "frontend added"
	frontendRemoved change = "frontend removed"
)

// applyResult holds the cost and outcome of one configuration change. Start is the monotonic time
// at which the change began.
type applyResult struct {
	Start int64
	// Diff and Apply are the wall-clock durations of lb.Diff and Apply. DiffCPU and CPU are the
	// calling thread's CPU time in the same calls, which excludes background garbage collection.
	Diff, Apply  time.Duration
	CPU, DiffCPU time.Duration
	Result       dataplane.Result
	Reason       string
	Rejected     []lb.Problem
}

// usage is a sample of the data plane's resource usage and its open connections per draining
// target.
type usage struct {
	CPU      time.Duration
	At       int64
	RSS      int64 // bytes
	Draining map[netip.Addr]int64
}

// planeOps returns the operations that the benchmark can call in the child process that runs a data
// plane.
func planeOps() ops {
	p := &plane{}
	return ops{
		"new":      op(p.create),
		"load":     op(p.load),
		"change":   op(p.change),
		"usage":    op(p.usage),
		"counters": op(p.readCounters),
		"close":    op(p.shutDown),
		"profile": op(func(file string) (empty, error) {
			f, err := os.Create(file)
			if err != nil {
				return empty{}, err
			}
			return empty{}, pprof.StartCPUProfile(f)
		}),
		"profiled": op(func(empty) (empty, error) { pprof.StopCPUProfile(); return empty{}, nil }),
	}
}

type plane struct {
	dataplane.Dataplane
	spec    configSpec
	base    *lb.Config // the configuration without the frontend that the benchmark adds and removes
	initial *lb.Config
	current *lb.Config
}

func (p *plane) create(params planeParams) (empty, error) {
	dp, err := newDataplane(params.Name)
	if err != nil {
		return empty{}, err
	}
	if strings.HasSuffix(params.Name, withHandshakes) {
		go pollHandshakes(dp.(dataplane.HandshakeCounter))
	}
	p.Dataplane, p.spec = dp, params.Spec
	p.initial = p.spec.config()
	p.base = p.initial
	for _, problem := range dp.Check(p.initial.Tenants[tenant]) {
		if problem.Effect == lb.Rejected {
			return empty{}, fmt.Errorf("data plane %s rejected the benchmark's frontends: %s", params.Name, problem.Message)
		}
	}
	_, err = dp.Recover(context.Background(), nil)
	return empty{}, err
}

// load applies the initial configuration to the empty data plane.
func (p *plane) load(empty) (applyResult, error) { return p.apply(p.initial) }

func (p *plane) change(c changeParams) (applyResult, error) {
	next := p.base
	switch c.Kind {
	case targetDrained, targetRestored:
		next = withDraining(p.base, c.Target, c.Kind == targetDrained)
		p.base = next
	case frontendAdded:
		next = p.spec.withFrontend(p.base, p.spec.extra(), p.spec.TargetPort+1)
	}
	return p.apply(next)
}

func (p *plane) apply(next *lb.Config) (applyResult, error) {
	var a applyResult
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cpu := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
	a.Start = monotonic()
	began := time.Now()
	changes := lb.Diff(p.current, next)
	a.Diff = time.Since(began)
	diffed := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
	out, err := p.Apply(context.Background(), next, changes)
	a.Apply = time.Since(began) - a.Diff
	a.CPU, a.DiffCPU = cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)-diffed, diffed-cpu
	a.Result, a.Reason, a.Rejected = out.Result, out.Reason, out.Rejected
	if err != nil {
		return a, err
	}
	if len(out.Rejected) > 0 {
		return a, fmt.Errorf("the data plane rejected %d objects, starting with %+v", len(out.Rejected), out.Rejected[0])
	}
	p.current = next
	return a, nil
}

func (p *plane) usage(fresh bool) (usage, error) {
	if fresh {
		debug.FreeOSMemory()
	}
	u := usage{CPU: cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID), At: monotonic(), RSS: residentBytes(), Draining: map[netip.Addr]int64{}}
	for k, n := range p.Observe().Draining[tenant] {
		u.Draining[k.Address] = n
	}
	return u, nil
}

// cpuTime reads a process or thread CPU clock, which includes user and system time.
func cpuTime(clock int32) time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(clock, &t); err != nil {
		fatal(err)
	}
	return time.Duration(t.Nano())
}

func residentBytes() int64 {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		fatal(err)
	}
	return kilobytes(status, "VmRSS") << 10
}

// kilobytes sums the values of the given keys in the contents of /proc/<pid>/status or
// /proc/meminfo.
func kilobytes(file []byte, keys ...string) (sum int64) {
	for line := range bytes.Lines(file) {
		f := strings.Fields(string(line))
		if len(f) < 2 || !slices.Contains(keys, strings.TrimSuffix(f[0], ":")) {
			continue
		}
		if n, err := strconv.ParseInt(f[1], 10, 64); err == nil {
			sum += n
		}
	}
	return sum
}
