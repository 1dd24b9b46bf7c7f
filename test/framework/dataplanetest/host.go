package dataplanetest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/rpc"
	"os"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/internal/telemetry"
)

// Host runs a data plane and a health checker in a child process. The test process calls its
// exported methods over net/rpc.
type Host struct {
	dp      dataplane.Dataplane
	checker *health.Checker

	mu sync.Mutex
	// desired is the last requested configuration. applied is the last one applied successfully,
	// including health status.
	desired, applied *lb.Config
	changes          int
}

// runHost serves RPCs on file descriptor 3 until the test process closes its end. It returns the
// exit code.
func runHost(f Factory) int {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	if err := serveHost(f, log); err != nil {
		log.Error("data plane process failed", "dataplane", f.Name, "err", err)
		return 1
	}
	return 0
}

// serveHost is the body of the child process that stands in for a proxy in the conformance tests. It creates
// the data plane and a health checker, and lets the test control them by RPC over file descriptor 3. A
// separate process can run in the proxy host's network namespace, and can be killed to simulate a crash.
func serveHost(f Factory, log *slog.Logger) error {
	conn, err := net.FileConn(os.NewFile(3, "control"))
	if err != nil {
		return fmt.Errorf("opening the control socket: %w", err)
	}
	h := &Host{checker: health.New(health.Options{Logger: log})}
	h.dp, err = f.New(Options{Logger: log, Suspect: h.checker.Suspect})
	if err != nil {
		return fmt.Errorf("creating data plane %s: %w", f.Name, err)
	}
	if name := h.dp.Name(); name != f.Name {
		return fmt.Errorf("factory %s created a data plane named %s", f.Name, name)
	}
	go h.watch(log)
	server := rpc.NewServer()
	if err := server.Register(h); err != nil {
		return err
	}
	server.ServeConn(conn)
	return nil
}

// watch runs in the child process, in place of the proxy's main loop. It applies the configuration again when a
// health check's result changes, and counts the data plane's Changed signals, so that scenarios can check them.
func (h *Host) watch(log *slog.Logger) {
	for {
		select {
		case <-h.dp.Changed():
			h.mu.Lock()
			h.changes++
			h.mu.Unlock()
		case <-h.checker.Changed():
			h.mu.Lock()
			if h.desired != nil {
				if _, err := h.apply(); err != nil {
					log.Error("failed to apply health check results", "err", err)
				}
			}
			h.mu.Unlock()
		}
	}
}

// Empty is a placeholder RPC argument or result. It has a field because net/rpc requires one.
type Empty struct{ Unused bool }

// ConfigArgs is an RPC argument that carries a configuration.
type ConfigArgs struct{ Config *lb.Config }

// CheckReply is the result of Check.
type CheckReply struct{ Problems []lb.Problem }

// ApplyReply is the result of Apply.
type ApplyReply struct {
	Outcome dataplane.Outcome
	// Duration is the time spent in Apply, without RPC overhead.
	Duration time.Duration
}

// ObserveReply is the result of Observe.
type ObserveReply struct {
	Observation dataplane.Observation
	// Changes counts the notifications from the data plane's Changed channel.
	Changes int
}

// CloseArgs is the argument of Close.
type CloseArgs struct{ Timeout time.Duration }

// Check returns the unsupported settings of all tenants.
func (h *Host) Check(p ConfigArgs, out *CheckReply) error {
	for _, s := range p.Config.Tenants {
		out.Problems = append(out.Problems, h.dp.Check(s)...)
	}
	return nil
}

// Capabilities calls Dataplane.Capabilities.
func (h *Host) Capabilities(_ Empty, out *dataplane.Capabilities) error {
	*out = h.dp.Capabilities()
	return nil
}

// Recover calls Dataplane.Recover.
func (h *Host) Recover(p ConfigArgs, out *dataplane.Drift) (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	*out, err = h.dp.Recover(context.Background(), p.Config)
	return err
}

// Apply applies a configuration. If the configuration includes no health status, Apply starts its
// health checks and uses their results.
func (h *Host) Apply(p ConfigArgs, out *ApplyReply) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.desired = p.Config
	if p.Config.Health == nil {
		h.checker.SetProbes(probes(p.Config))
	}
	start := time.Now()
	outcome, err := h.apply()
	*out = ApplyReply{outcome, time.Since(start)}
	return err
}

// apply applies the desired configuration. The caller must hold h.mu.
func (h *Host) apply() (dataplane.Outcome, error) {
	next := *h.desired
	if next.Health == nil {
		next.Health = h.checker.Statuses()
	}
	outcome, err := h.dp.Apply(context.Background(), &next, lb.Diff(h.applied, &next))
	if err == nil {
		h.applied = &next
	}
	return outcome, err
}

// Health returns the current health check results.
func (h *Host) Health(_ Empty, out *lb.Health) error {
	*out = h.checker.Statuses()
	return nil
}

// Observe calls Dataplane.Observe.
func (h *Host) Observe(_ Empty, out *ObserveReply) error {
	out.Observation = h.dp.Observe()
	h.mu.Lock()
	defer h.mu.Unlock()
	out.Changes = h.changes
	return nil
}

// Usage calls Limiter.Usage.
func (h *Host) Usage(_ Empty, out *map[lb.TenantID]dataplane.Usage) error {
	*out = dataplane.LimitersOf(h.dp).Usage()
	return nil
}

// ReadCounters calls CounterReader.ReadCounters.
func (h *Host) ReadCounters(_ Empty, out *[]telemetry.Sample) (err error) {
	*out, err = h.dp.(telemetry.CounterReader).ReadCounters(context.Background())
	return err
}

// TargetFaults calls TargetMonitor.TargetFaults.
func (h *Host) TargetFaults(_ Empty, out *map[dataplane.PoolRef][]dataplane.TargetFault) (err error) {
	*out, err = h.dp.(dataplane.TargetMonitor).TargetFaults()
	return err
}

// DisplacedFlows calls FlowSharer.DisplacedFlows.
func (h *Host) DisplacedFlows(_ Empty, out *[]dataplane.Flow) error {
	*out = h.dp.(dataplane.FlowSharer).DisplacedFlows()
	return nil
}

// LearnFlows calls FlowSharer.LearnFlows.
func (h *Host) LearnFlows(flows []dataplane.Flow, _ *Empty) error {
	return h.dp.(dataplane.FlowSharer).LearnFlows("peer", flows)
}

// PeerLost calls FlowSharer.PeerLost.
func (h *Host) PeerLost(Empty, *Empty) error {
	h.dp.(dataplane.FlowSharer).PeerLost()
	return nil
}

// Close calls Dataplane.Close. It is not an error if connections are still open at the timeout.
func (h *Host) Close(f CloseArgs, _ *Empty) error {
	ctx, cancel := context.WithTimeout(context.Background(), f.Timeout)
	defer cancel()
	if err := h.dp.Close(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}

// probes returns the health probes for all targets that are not draining.
func probes(p *lb.Config) map[lb.TenantID]map[lb.Probe]struct{} {
	out := map[lb.TenantID]map[lb.Probe]struct{}{}
	for id, s := range p.Tenants {
		out[id] = map[lb.Probe]struct{}{}
		for _, pool := range s.Pools {
			g := s.Groups[pool.Group]
			if g == nil {
				continue
			}
			for _, m := range g.Targets {
				if !m.Draining {
					out[id][lb.Probe{Check: pool.Check, Address: m.Address}] = struct{}{}
				}
			}
		}
	}
	return out
}
