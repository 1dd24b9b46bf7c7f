package envoy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"golang.org/x/sys/unix"
)

const (
	supervisorInterval = 500 * time.Millisecond
	// successorTime is how long a terminating Envoy waits for another one to start, as after its Pod was deleted.
	successorTime = 30 * time.Second
	// lingerTime lets the proxy read the last counters of an idle Envoy.
	lingerTime = 4 * time.Second
	// exitTime is how long Envoy may take to exit after SIGTERM.
	exitTime = 5 * time.Second
)

// DefaultWorkers limits Envoy's own default, which is the number of the host's CPUs. Each worker keeps its own
// idle connection to every Pod, so many workers need much memory and rarely reuse a connection.
const DefaultWorkers = 4

var errRejected = errors.New("this Envoy rejects configuration that the previous one serves; check the proxy's logs")

// Supervisor is the parent process of one Envoy. It does what Envoy cannot do itself: it drains on SIGTERM, and
// ends an Envoy that hangs. See replacement.go.
//
// It outlasts upgrades of the proxy, so the names of sockets and the runtime keys must stay compatible.
type Supervisor struct {
	// ID must differ from that of every other Envoy that runs on the host.
	ID        string
	SocketDir string
	// Command is Envoy's path and arguments, without --config-yaml.
	Command []string
	// MemoryLimit is in bytes. Zero selects the default.
	MemoryLimit int64
	// Workers is the number of worker threads. Zero selects one for each CPU, up to DefaultWorkers.
	// A --concurrency in Command overrides it.
	Workers   int
	DrainTime time.Duration
	Logger    *slog.Logger
	// HealthAddress is optional. The supervisors of a host share it.
	HealthAddress string
}

func (s Supervisor) admin() (*admin, error) {
	if s.ID == "" {
		return nil, errors.New("a supervised Envoy needs an ID")
	}
	socket, err := adminSocketOf(s.SocketDir, s.ID)
	return newAdmin(socket), err
}

// WaitUntilReady returns once the proxy has configured the Envoy with s.ID.
func (s Supervisor) WaitUntilReady(ctx context.Context) error {
	a, err := s.admin()
	if err != nil {
		return err
	}
	for {
		keys, _ := a.runtime(ctx) // Envoy may not have started yet.
		if phase(keys[phaseKey]) == phaseServing {
			return nil
		}
		if !backoff.Sleep(ctx, supervisorInterval) {
			return errors.New("the proxy has not configured Envoy; check the logs of both")
		}
	}
}

// Run starts Envoy and supervises it. When ctx ends, it drains Envoy and returns nil. It returns an error if Envoy
// exits or hangs, or if the proxy rejects it as a replacement. Envoy must then be started again.
func (s Supervisor) Run(ctx context.Context) error {
	a, err := s.admin()
	if err != nil {
		return err
	}
	if isRunning(ctx, a.socket) {
		return fmt.Errorf("%s is in use or not accessible; check Envoy's ID and group", a.socket)
	}
	if s.HealthAddress != "" {
		health, err := serveHealth(ctx, s.HealthAddress)
		if err != nil {
			return fmt.Errorf("listening for liveness probes: %w", err)
		}
		defer health.Close()
	}
	s.removeStaleSockets(ctx)
	defer os.Remove(a.socket)

	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	runtime.LockOSThread() // Pdeathsig refers to this thread.
	defer runtime.UnlockOSThread()
	envoy := s.command(running, a.socket)
	if err := envoy.Start(); err != nil {
		return fmt.Errorf("starting Envoy: %w", err)
	}

	go func() {
		if err := watchThreads(running, envoy.Process.Pid); err != nil {
			stop(err)
			_ = envoy.Process.Kill() // It may have exited.
		}
	}()
	go s.watchMemory(running, a)
	go func() {
		if isRejected(running, a) {
			s.drain(running, a)
			stop(errRejected)
		}
	}()
	defer context.AfterFunc(ctx, func() {
		s.drain(running, a)
		stop(nil)
	})()

	_ = envoy.Wait() // ProcessState has the result.
	switch {
	case ctx.Err() != nil:
		return nil
	case running.Err() != nil:
		return context.Cause(running)
	}
	return fmt.Errorf("the Envoy process ended: %s", envoy.ProcessState)
}

// serveHealth serves an HTTP liveness probe, with which the kubelet detects a frozen container. An exec probe could
// not start there, which the kubelet does not count as a failure. SO_REUSEPORT lets an old and a new supervisor share
// the port.
func serveHealth(ctx context.Context, address string) (*http.Server, error) {
	config := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) error {
		var optionErr error
		err := socket.Control(func(fd uintptr) { optionErr = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
		return errors.Join(err, optionErr)
	}}
	listener, err := config.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), ReadTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // The probe reports a failure.
	return server, nil
}

func (s Supervisor) memoryLimit() int64 { return cmp.Or(s.MemoryLimit, defaultMemoryLimit) }

// command returns the command that runs Envoy with its own admin socket, ID, memory limit and number of workers.
// Envoy gets SIGTERM when ctx ends, and is killed if the supervisor dies.
func (s Supervisor) command(ctx context.Context, socket string) *exec.Cmd {
	overrides := fmt.Sprintf("{admin: {address: {pipe: {path: %q}}}, node: {metadata: {%s: %q}}, %s}",
		socket, idField, s.ID, memoryLimitField(strconv.FormatInt(s.memoryLimit(), 10)))
	args := slices.Concat(s.Command[1:], []string{"--config-yaml", overrides})
	if !slices.Contains(args, "--concurrency") {
		workers := cmp.Or(s.Workers, min(runtime.GOMAXPROCS(0), DefaultWorkers))
		args = append(args, "--concurrency", strconv.Itoa(workers))
	}

	c := exec.CommandContext(ctx, s.Command[0], args...)
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	c.WaitDelay = exitTime
	return c
}

func (s Supervisor) removeStaleSockets(ctx context.Context) {
	isStale := func(socket string) bool { return !isRunning(ctx, socket) }
	for _, socket := range adminSockets(s.SocketDir) {
		// A starting Envoy binds its socket shortly before it listens.
		if isStale(socket) && backoff.Sleep(ctx, supervisorInterval) && isStale(socket) {
			_ = os.Remove(socket) // A remaining one does no harm.
		}
	}
}

// isRejected waits for the proxy's decision about a starting Envoy.
func isRejected(ctx context.Context, a *admin) bool {
	for backoff.Sleep(ctx, supervisorInterval) {
		keys, _ := a.runtime(ctx) // Envoy may not have started yet.
		if decided := phase(keys[phaseKey]); decided != phaseStarting {
			return decided == phaseRetired
		}
	}
	return false
}

// drain marks Envoy as terminating, and waits until it can be stopped: when it is idle, when no other Envoy has
// started to replace it within successorTime, or at the latest after s.DrainTime.
func (s Supervisor) drain(ctx context.Context, a *admin) {
	s.Logger.Info("draining Envoy", "timeout", s.DrainTime)
	ctx, cancel := context.WithTimeout(ctx, s.DrainTime)
	defer cancel()

	lastUsed, lastSuccessor := time.Now(), time.Now()
	for backoff.Sleep(ctx, supervisorInterval) {
		state, err := markTerminating(ctx, a)
		if err != nil {
			s.Logger.Debug("failed to read Envoy's state", "err", err)
			state.accepts = true
		}
		if state.accepts || state.connections > 0 {
			lastUsed = time.Now()
		}
		if !state.accepts || countRunning(ctx, s.SocketDir) > 1 {
			lastSuccessor = time.Now()
		}

		switch {
		case time.Since(lastUsed) > lingerTime:
			s.Logger.Info("stopping Envoy, because it is idle")
			return
		case time.Since(lastSuccessor) > successorTime:
			s.Logger.Info("stopping Envoy, because no other one has started", "connections", state.connections)
			return
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		s.Logger.Warn("drain time expired; closing the remaining connections")
	}
}

type drainState struct {
	accepts     bool
	connections int
}

// markTerminating sets the runtime key that tells the proxy to hand this Envoy's listeners over to a successor. It
// returns whether Envoy still accepts connections, and how many it has.
func markTerminating(ctx context.Context, a *admin) (drainState, error) {
	keys, err := a.runtime(ctx)
	if err == nil && keys[terminatingKey] == "" {
		err = a.modifyRuntime(ctx, map[string]string{terminatingKey: "true"})
	}
	if err != nil {
		return drainState{}, err
	}

	stats, err := a.gauges(ctx, `^(listener_manager|server)\.`)
	// One listener is that of validationTable.
	listens := stats["listener_manager.workers_started"] == 1 && stats["listener_manager.total_listeners_active"] > 1
	return drainState{
		accepts:     listens && phase(keys[phaseKey]) != phaseRetired,
		connections: int(stats["server.total_connections"]),
	}, err
}
