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
	"fairlead.dev/fairlead/internal/dataplane/builtin"
	"fairlead.dev/fairlead/internal/dataplane/nftables"
	"fairlead.dev/fairlead/internal/lb"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"
)

// Names of Fairlead's data planes and of the baseline with handwritten nftables rules.
const (
	ours  = nftables.Name
	inGo  = builtin.Name
	hands = "handwritten"
)

// newDataplane creates the named data plane in the same way as the proxy.
func newDataplane(name string) (dataplane.Dataplane, error) {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	metrics := prometheus.NewRegistry()
	switch name {
	case ours:
		return nftables.New(nftables.Options{Logger: log, Registerer: metrics})
	case inGo:
		return builtin.New(builtin.Options{Logger: log, Registerer: metrics}), nil
	}
	return nil, fmt.Errorf("unknown data plane: %s", name)
}

type planeParams struct {
	Name  string
	Shape shape
}

type changeParams struct {
	Kind change
	// Target is the target that starts or stops draining.
	Member netip.Addr
}

// change is a kind of configuration change.
type change string

const (
	memberOut     change = "target drained"
	memberIn      change = "target restored"
	frontendAdded change = "frontend added"
	frontendGone  change = "frontend removed"
)

// applyResult holds the cost and outcome of one Apply. Start is the monotonic time before lb.Diff.
type applied struct {
	Began int64
	// Diff and Apply are wall-clock durations. CPU and DiffCPU are the calling thread's CPU time in
	// Apply and lb.Diff, which excludes background work such as garbage collection.
	Diff, Apply  time.Duration
	CPU, DiffCPU time.Duration
	How          dataplane.Result
	Because      string
	Refused      []lb.Problem
}

// usage is a sample of the data plane's resource usage and its open connections per draining
// target.
type usage struct {
	CPU      time.Duration
	At       int64
	RSS      int64 // bytes
	Draining map[netip.Addr]int64
}

// planeOps returns the operations of a helper that runs a data plane.
func planeOps() ops {
	p := &plane{}
	return ops{
		"new":    op(p.create),
		"load":   op(p.load),
		"change": op(p.change),
		"usage":  op(p.usage),
		"profile": op(func(file string) (nothing, error) {
			f, err := os.Create(file)
			if err != nil {
				return nothing{}, err
			}
			return nothing{}, pprof.StartCPUProfile(f)
		}),
		"profiled": op(func(nothing) (nothing, error) { pprof.StopCPUProfile(); return nothing{}, nil }),
	}
}

type plane struct {
	dataplane.Dataplane
	shape shape
	base  *lb.Program // without the extra frontend
	next  *lb.Program // the initial configuration
	now   *lb.Program
}

func (p *plane) create(params planeParams) (nothing, error) {
	dp, err := newDataplane(params.Name)
	if err != nil {
		return nothing{}, err
	}
	p.Dataplane, p.shape = dp, params.Shape
	p.next = p.shape.program()
	p.base = p.next
	for _, problem := range dp.Check(p.next.Tenants[tenant]) {
		if problem.Effect == lb.Refused {
			return nothing{}, fmt.Errorf("data plane %s rejected the benchmark's frontends: %s", params.Name, problem.Message)
		}
	}
	_, err = dp.Recover(context.Background(), nil)
	return nothing{}, err
}

// load applies the initial configuration to the empty data plane.
func (p *plane) load(nothing) (applied, error) { return p.apply(p.next) }

func (p *plane) change(c changeParams) (applied, error) {
	next := p.base
	switch c.Kind {
	case memberOut, memberIn:
		next = withDraining(p.base, c.Member, c.Kind == memberOut)
		p.base = next
	case frontendAdded:
		next = p.shape.withFrontend(p.base, p.shape.extra(), p.shape.MemberPort+1)
	}
	return p.apply(next)
}

func (p *plane) apply(next *lb.Program) (applied, error) {
	var a applied
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cpu := spent(unix.CLOCK_THREAD_CPUTIME_ID)
	a.Began = monotonic()
	began := time.Now()
	changes := lb.Diff(p.now, next)
	a.Diff = time.Since(began)
	diffed := spent(unix.CLOCK_THREAD_CPUTIME_ID)
	out, err := p.Apply(context.Background(), next, changes)
	a.Apply = time.Since(began) - a.Diff
	a.CPU, a.DiffCPU = spent(unix.CLOCK_THREAD_CPUTIME_ID)-diffed, diffed-cpu
	a.How, a.Because, a.Refused = out.How, out.Because, out.Refused
	if err != nil {
		return a, err
	}
	if len(out.Refused) > 0 {
		return a, fmt.Errorf("the data plane rejected %d objects, starting with %+v", len(out.Refused), out.Refused[0])
	}
	p.now = next
	return a, nil
}

func (p *plane) usage(fresh bool) (usage, error) {
	if fresh {
		debug.FreeOSMemory()
	}
	u := usage{CPU: spent(unix.CLOCK_PROCESS_CPUTIME_ID), At: monotonic(), RSS: resident(), Draining: map[netip.Addr]int64{}}
	for k, n := range p.Observe().Draining[tenant] {
		u.Draining[k.Address] = n
	}
	return u, nil
}

// cpuTime reads a process or thread CPU clock, which includes user and system time.
func spent(clock int32) time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(clock, &t); err != nil {
		fatal(err)
	}
	return time.Duration(t.Nano())
}

func resident() int64 {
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
