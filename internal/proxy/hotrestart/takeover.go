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
	dp   dataplane.Heritable
	// snapshot is the StepListenersDone message.
	handed Message
	// draining holds the connection counts if the old process was already shutting down. No sockets
	// are transferred in that case.
	over *dataplane.Open
	// Done is closed when the old process has no connections left.
	Done chan struct{}
}

// Unhealthy returns the probes that were failing in the old process.
func (b *OldProcess) Unhealthy() []lb.Probe { return b.handed.Unhealthy }

var errNobody = errors.New("no process is listening on the hot restart socket")

// connect requests the old process's listeners. It returns errNoOldProcess if none is running.
func (p *Process) meet(ctx context.Context, dp dataplane.Heritable) (*OldProcess, error) {
	dialling, cancel := context.WithTimeout(ctx, StepTimeout)
	defer cancel()
	c, err := wire.Dial(dialling, p.StateDir, SocketName(p.Name))
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ENOTDIR):
		return nil, errNobody
	case err != nil:
		return nil, err
	}
	before := &OldProcess{Conn: c, dp: dp, Done: make(chan struct{})}
	if err := before.inherit(p); err != nil {
		c.Close()
		// The running process drops waiting connections after it hands over to another process.
		if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
			return nil, errNobody
		}
		return nil, fmt.Errorf("hot restart: %w", err)
	}
	return before, nil
}

func (b *OldProcess) inherit(p *Process) error {
	b.Conn.SetDeadline(time.Now().Add(StepTimeout + 2*HandoverTimeout)) // The old process may be busy with an Apply or another hot restart.
	if err := b.Conn.Send(Message{
		Step: StepHello, Version: ProtocolVersion, Proxy: p.Name, Pool: p.Pool, Dataplane: p.Dataplane.Name(), Boot: p.InstanceID,
	}); err != nil {
		return err
	}
	parts, last, err := receiveParts(b.Conn, stepListeners)
	if err != nil {
		return err
	}
	switch last.Step {
	case StepHanded:
		b.handed = last
		b.dp.Inherit(parts)
		return nil
	case StepYours:
		closeParts(parts)
		b.over = last.Open
		return nil
	}
	closeParts(parts)
	return fmt.Errorf("rejected by the running process: %s", last.Reason)
}

// finish receives the UDP flows and the lock, if any, after the first Apply. do runs a function
// between two Applies, and returns false if the loop has stopped.
func (b *OldProcess) finish(do func(func()) bool) (open *dataplane.Open, held *os.File, err error) {
	b.Conn.SetDeadline(time.Now().Add(StepTimeout))
	if err := b.Conn.Send(Message{Step: StepReady}); err != nil {
		return nil, nil, err
	}
	flows, last, err := receiveParts(b.Conn, stepFlows)
	if err != nil {
		return nil, nil, err
	}
	if last.Step != stepFlowed {
		closeParts(flows)
		return nil, nil, fmt.Errorf("got message %q (%s), want %q", last.Step, last.Reason, stepFlowed)
	}
	if !do(func() { b.dp.Adopt(flows) }) {
		closeParts(flows)
		return nil, nil, errors.New("stopped")
	}
	if err := b.Conn.Send(Message{Step: stepServing}); err != nil {
		return nil, nil, err
	}
	yours, files, err := expectFiles(b.Conn, StepYours)
	if len(files) == 1 {
		held = os.NewFile(uintptr(files[0]), "lock")
	} else {
		CloseFiles(files)
	}
	return yours.Open, held, err
}

// trackConnections passes the old process's connection counts to the data plane until that process
// exits.
func (b *OldProcess) follow(open *dataplane.Open) {
	defer close(b.Done)
	defer b.Conn.Close()
	defer b.dp.Remain(dataplane.Open{})
	b.Conn.SetDeadline(time.Time{})
	for open != nil {
		b.dp.Remain(*open)
		m, err := Expect(b.Conn, StepOpen)
		if err != nil {
			return
		}
		open = m.Open
	}
}

// lock is like Lock, but only logs an error if the directory is unusable, so that the proxy can
// still serve.
func (p *Process) lock(ctx context.Context, within time.Duration) (*os.File, error) {
	held, err := Lock(ctx, p.StateDir, p.Name, within)
	if err == nil || errors.Is(err, ErrLocked) || ctx.Err() != nil {
		return held, err
	}
	p.Logger.Error("failed to lock the state directory; make sure that no other process runs with the same --name", "err", err)
	return nil, nil
}

// Start begins a hot restart if another process is running, and otherwise acquires the lock. In a
// hot restart, TakeOver returns the lock later.
func (p *Process) Start(ctx context.Context) (before *OldProcess, held *os.File, err error) {
	if p.StateDir == "" {
		return nil, nil, nil
	}
	dp, heritable := p.Dataplane.(dataplane.Heritable)
	if !heritable {
		held, err = p.lock(ctx, LockTimeout)
		return nil, held, err
	}
	for until := time.Now().Add(LockTimeout); ; {
		before, err = p.meet(ctx, dp)
		if err == nil {
			return before, nil, nil
		}
		refused := err
		if held, err = p.lock(ctx, 0); err == nil {
			if !errors.Is(refused, errNobody) {
				p.Logger.Warn("the old process exited without completing the hot restart; starting normally", "err", refused)
			}
			return nil, held, nil
		}
		if !errors.Is(err, ErrLocked) || !errors.Is(refused, errNobody) || time.Now().After(until) {
			return nil, nil, fmt.Errorf("%w; stop it or use a different --name (%w)", err, refused)
		}
		select { // The process that holds the lock is starting or exiting.
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// TakeOver completes a hot restart and returns the lock. applied is closed once the checkpoint is
// applied, and is nil if there is no checkpoint. do runs a function between two Applies.
func (p *Process) TakeOver(ctx context.Context, before *OldProcess, applied <-chan struct{}, do func(context.Context, func()) bool) (*os.File, error) {
	open := before.over
	var held *os.File
	var broken error
	if open == nil {
		if before.handed.Serves {
			if applied == nil {
				return nil, errors.New("hot restart: the old process's checkpoint is missing or unusable")
			}
			select {
			case <-applied:
			case <-time.After(HandoverTimeout):
				return nil, fmt.Errorf("hot restart: the checkpoint was not applied within %v", HandoverTimeout)
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		open, held, broken = before.finish(func(f func()) bool { return do(ctx, f) })
	}
	if open == nil {
		open = &dataplane.Open{}
	}
	before.dp.Remain(*open)
	if held == nil { // If the exchange was interrupted, the lock decides which process serves.
		var err error
		if held, err = p.lock(ctx, LockTimeout); err != nil {
			return nil, errors.Join(err, broken)
		}
	}
	if broken != nil {
		p.Logger.Error("the old process exited during the hot restart", "err", broken)
		open = nil
		do(ctx, func() { before.dp.Adopt(nil) }) // Unblock the UDP sockets that are waiting for flows.
	}
	p.Logger.Info("hot restart completed")
	go before.follow(open)
	return held, nil
}
