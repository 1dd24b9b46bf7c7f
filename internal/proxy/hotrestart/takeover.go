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

// OldProcess is the running process, as its successor sees it.
type OldProcess struct {
	Conn *wire.Conn
	dp   dataplane.Heritable
	// handed is what it said it hands over; nil Serves: it is ending by itself, or serves nothing.
	handed Message
	// over: nothing is handed over but what is still open.
	over *dataplane.Open
	// Done is closed when it has nothing open any more.
	Done chan struct{}
}

// Unhealthy returns the probes that were failing in the old process.
func (b *OldProcess) Unhealthy() []lb.Probe { return b.handed.Unhealthy }

// errNobody: there is no process to take over from.
var errNobody = errors.New("nobody hands over")

// meet asks the running process for all it has; errNobody: there is none.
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
		return nil, fmt.Errorf("taking over: %w", err)
	}
	return before, nil
}

func (b *OldProcess) inherit(p *Process) error {
	b.Conn.SetDeadline(time.Now().Add(StepTimeout + 2*HandoverTimeout)) // it may be in an Apply, or hand over to another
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
	return fmt.Errorf("the running process refuses: %s", last.Reason)
}

// finish takes the rest over once the first Program is applied. do runs a function between two Applies; false: it can't
// any more. held is the lock, nil if the predecessor had none.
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
		return nil, nil, fmt.Errorf("got %q (%s), wanted %q", last.Step, last.Reason, stepFlowed)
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

// follow tells the data plane what the predecessor has open, until it has ended. While it is silent its last word counts.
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

// lock is lock, but for a directory that can't be used at all: that must keep nobody from serving.
func (p *Process) lock(ctx context.Context, within time.Duration) (*os.File, error) {
	held, err := Lock(ctx, p.StateDir, p.Name, within)
	if err == nil || errors.Is(err, ErrLocked) || ctx.Err() != nil {
		return held, err
	}
	p.Logger.Error("state directory can't be locked; nobody may run beside this process under the same name", "err", err)
	return nil, nil
}

// Start makes this process the one that serves, alone or after a predecessor. A process that
// takes over gets the lock later, from the predecessor: nobody can come between.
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
				p.Logger.Warn("the process before this one hands nothing over, and is gone", "err", refused)
			}
			return nil, held, nil
		}
		if !errors.Is(err, ErrLocked) || !errors.Is(refused, errNobody) || time.Now().After(until) {
			return nil, nil, fmt.Errorf("%w: stop it, or give this one its own --name (%w)", err, refused)
		}
		select { // It starts, or ends, just now.
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// TakeOver takes over what runs from before, and the right to write. applied is closed once the
// checkpoint is applied, and is nil if there is no checkpoint. do runs a function between two Applies.
func (p *Process) TakeOver(ctx context.Context, before *OldProcess, applied <-chan struct{}, do func(context.Context, func()) bool) (*os.File, error) {
	open := before.over
	var held *os.File
	var broken error
	if open == nil {
		if before.handed.Serves {
			if applied == nil {
				return nil, errors.New("taking over: there is no last-good file that this process can serve")
			}
			select {
			case <-applied:
			case <-time.After(HandoverTimeout):
				return nil, fmt.Errorf("taking over: what the file has is not applied within %v", HandoverTimeout)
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
	if held == nil { // If it was cut short the lock says who serves: the predecessor, or nobody else.
		var err error
		if held, err = p.lock(ctx, LockTimeout); err != nil {
			return nil, errors.Join(err, broken)
		}
	}
	if broken != nil {
		p.Logger.Error("the process before this one has died while it handed over", "err", broken)
		open = nil
		do(ctx, func() { before.dp.Adopt(nil) }) // What waited for its flows waits no longer.
	}
	p.Logger.Info("taken over")
	go before.follow(open)
	return held, nil
}
