package hotrestart

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/hotrestart/wire"
)

// OldProcess is the new process's handle to the process that it replaces.
type OldProcess struct {
	Conn *wire.Conn
	dp   dataplane.HotRestarter
	// snapshot is the message in which the old process described its state.
	snapshot Message
	// draining holds the old process's connection counts if that process was already shutting down.
	// No sockets are transferred in that case.
	draining *dataplane.OpenConnections
	// Done is closed when the old process has no connections left.
	Done chan struct{}
}

// Unhealthy returns the probes that were failing in the old process.
func (b *OldProcess) Unhealthy() []lb.Probe { return b.snapshot.Unhealthy }

var errNoOldProcess = errors.New("no process is listening on the hot restart socket")

// connect requests the old process's listeners. It returns errNoOldProcess if no old process is
// running.
func (p *Process) connect(ctx context.Context, dp dataplane.HotRestarter) (*OldProcess, error) {
	dialCtx, cancel := context.WithTimeout(ctx, StepTimeout)
	defer cancel()
	c, err := wire.Dial(dialCtx, p.StateDir, SocketName(p.Name))
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ENOTDIR):
		return nil, errNoOldProcess
	case err != nil:
		return nil, err
	}
	old := &OldProcess{Conn: c, dp: dp, Done: make(chan struct{})}
	if err := old.inherit(p); err != nil {
		c.Close()
		// The old process closes this connection if another new process took over from it first.
		if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
			return nil, errNoOldProcess
		}
		return nil, fmt.Errorf("hot restart: %w", err)
	}
	return old, nil
}

func (b *OldProcess) inherit(p *Process) error {
	b.Conn.SetDeadline(time.Now().Add(StepTimeout + 2*HandoverTimeout)) // The old process may be busy updating its data plane or handling another hot restart.
	if err := b.Conn.Send(Message{
		Step: StepHello, Version: ProtocolVersion, Proxy: p.Name, Pool: p.Pool, Dataplane: p.Dataplane.Name(), InstanceID: p.InstanceID,
	}); err != nil {
		return err
	}
	sockets, last, err := receiveSockets(b.Conn, stepListeners)
	if err != nil {
		return err
	}
	switch last.Step {
	case StepListenersDone:
		b.snapshot = last
		b.dp.Inherit(sockets)
		return nil
	case StepComplete:
		closeSockets(sockets)
		b.draining = last.Open
		return nil
	}
	closeSockets(sockets)
	return fmt.Errorf("the running proxy process rejected the hot restart: %s", last.Reason)
}

// finish receives the UDP flows and the state directory lock from the old process. The do callback
// must run its argument while no data plane update is in progress, or return false if the proxy is
// stopping.
func (b *OldProcess) finish(do func(func()) bool) (open *dataplane.OpenConnections, lockFile *os.File, err error) {
	b.Conn.SetDeadline(time.Now().Add(StepTimeout))
	if err := b.Conn.Send(Message{Step: StepReady}); err != nil {
		return nil, nil, err
	}
	flows, last, err := receiveSockets(b.Conn, stepFlows)
	if err != nil {
		return nil, nil, err
	}
	if last.Step != stepFlowsDone {
		closeSockets(flows)
		return nil, nil, fmt.Errorf("unexpected hot restart message %q (%s), want %q", last.Step, last.Reason, stepFlowsDone)
	}
	if !do(func() { b.dp.Adopt(flows) }) {
		closeSockets(flows)
		return nil, nil, errors.New("this process stopped during the hot restart")
	}
	if err := b.Conn.Send(Message{Step: stepServing}); err != nil {
		return nil, nil, err
	}
	complete, files, err := expectFiles(b.Conn, StepComplete)
	if len(files) == 1 {
		lockFile = os.NewFile(uintptr(files[0]), "lock")
	} else {
		CloseFiles(files)
	}
	return complete.Open, lockFile, err
}

// trackConnections passes the old process's connection counts to the data plane until that process
// exits.
func (b *OldProcess) trackConnections(open *dataplane.OpenConnections) {
	defer close(b.Done)
	defer b.Conn.Close()
	defer b.dp.SetPredecessorConnections(dataplane.OpenConnections{})
	b.Conn.SetDeadline(time.Time{})
	for open != nil {
		b.dp.SetPredecessorConnections(*open)
		m, err := Expect(b.Conn, StepConnections)
		if err != nil {
			return
		}
		open = m.Open
	}
}

// lock locks the state directory like Lock. If the directory is unusable, it logs the error and
// returns nil, nil, so that the proxy can still serve traffic.
func (p *Process) lock(ctx context.Context, timeout time.Duration) (*os.File, error) {
	lockFile, err := Lock(ctx, p.StateDir, p.Name, timeout)
	if err == nil || errors.Is(err, ErrLocked) || ctx.Err() != nil {
		return lockFile, err
	}
	p.Logger.Error("failed to lock the state directory; make sure that no other process runs with the same --name", "err", err)
	return nil, nil
}

// Start begins a hot restart if another process of this proxy is running, and otherwise locks the
// state directory. In a hot restart, lockFile is nil and TakeOver returns it later.
func (p *Process) Start(ctx context.Context) (old *OldProcess, lockFile *os.File, err error) {
	if p.StateDir == "" {
		return nil, nil, nil
	}
	dp, supported := p.Dataplane.(dataplane.HotRestarter)
	if !supported {
		lockFile, err = p.lock(ctx, LockTimeout)
		return nil, lockFile, err
	}
	for until := time.Now().Add(LockTimeout); ; {
		old, err = p.connect(ctx, dp)
		if err == nil {
			return old, nil, nil
		}
		connectErr := err
		if lockFile, err = p.lock(ctx, 0); err == nil {
			if !errors.Is(connectErr, errNoOldProcess) {
				p.Logger.Warn("the old process exited without completing the hot restart; starting normally", "err", connectErr)
			}
			return nil, lockFile, nil
		}
		if !errors.Is(err, ErrLocked) {
			return nil, nil, err
		}
		if !errors.Is(connectErr, errNoOldProcess) || time.Now().After(until) {
			return nil, nil, fmt.Errorf("%w, and the hot restart failed: %w; stop the running proxy or use a different --name", err, connectErr)
		}
		select { // The process that holds the lock is starting or exiting.
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// TakeOver completes a hot restart and returns the state directory lock. The applied channel must
// be closed once this process serves the old process's saved configuration, or be nil if there is
// no usable saved configuration. The do callback must run its argument while no data plane update
// is in progress.
func (p *Process) TakeOver(ctx context.Context, old *OldProcess, applied <-chan struct{}, do func(context.Context, func()) bool) (*os.File, error) {
	open := old.draining
	var lockFile *os.File
	var finishErr error
	if open == nil {
		if old.snapshot.Serving {
			if applied == nil {
				return nil, errors.New("hot restart: the old process's checkpoint (its saved configuration) is missing or unusable")
			}
			select {
			case <-applied:
			case <-time.After(HandoverTimeout):
				return nil, fmt.Errorf("hot restart: the new process did not apply the saved configuration within %v", HandoverTimeout)
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		open, lockFile, finishErr = old.finish(func(f func()) bool { return do(ctx, f) })
	}
	if open == nil {
		open = &dataplane.OpenConnections{}
	}
	old.dp.SetPredecessorConnections(*open)
	if lockFile == nil { // The old process did not pass on the state directory lock, so acquire it before continuing.
		var err error
		if lockFile, err = p.lock(ctx, LockTimeout); err != nil {
			return nil, errors.Join(err, finishErr)
		}
	}
	if finishErr != nil {
		p.Logger.Error("the old process exited during the hot restart", "err", finishErr)
		open = nil
		do(ctx, func() { old.dp.Adopt(nil) }) // UDP reads are paused until the old process's flows arrive. Resume without them.
	}
	p.Logger.Info("hot restart completed")
	go old.trackConnections(open)
	return lockFile, nil
}
